package main

import (
	"debug/buildinfo"
	"fmt"
)

// readBuildInfo reads a binary's build info. It fails unless the binary was built for linux/arch without cgo.
func readBuildInfo(program, arch string) (*buildinfo.BuildInfo, error) {
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return nil, fmt.Errorf("read build info of %s: %w", program, err)
	}

	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}

	if got, want := settings["GOOS"]+"/"+settings["GOARCH"], "linux/"+arch; got != want {
		return nil, fmt.Errorf("%s was built for %s, not for %s", program, got, want)
	}
	if settings["CGO_ENABLED"] != "0" {
		return nil, fmt.Errorf("%s may need libraries that are not in the image: build it with CGO_ENABLED=0", program)
	}
	return info, nil
}
