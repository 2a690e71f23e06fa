package doctor

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spillway-dev/spillway/cmd/spillway/console"
	"github.com/spillway-dev/spillway/cmd/spillway/internal/bundle"
)

// writeBundle writes the archive of --bundle, with the result of the checks and their error.
func (d *runner) writeBundle(ctx context.Context, messages io.Writer, result Diagnosis, failure error) error {
	var b bundle.Bundle
	result.OK = failure == nil
	if !result.OK {
		result.Error = console.NewJSONError(failure)
	}

	b.Add("doctor", result)
	if d.home != nil {
		d.steps.Current("collecting from " + d.home.Title())
		b.Collect(ctx, d.home, "local")
	}
	if d.remote != nil {
		d.steps.Current("collecting from " + d.remote.Title())
		b.Collect(ctx, d.remote, "remote")
	}

	d.steps.Clear()
	var archive bytes.Buffer
	err := b.Write(&archive)
	if err == nil {
		err = os.WriteFile(d.opts.bundle, archive.Bytes(), 0o600)
	}
	if err != nil {
		return console.Problemf("Specify a file in a directory that you can write to.", "cannot write the bundle: %s", err)
	}

	fmt.Fprintf(messages, "Wrote %s. It has names and addresses of your clusters.\n", d.opts.bundle)
	if len(b.Missing) > 0 {
		fmt.Fprintf(messages, "It lacks %s, which missing.txt lists.\n", console.Plural(len(b.Missing), "part"))
	}
	return nil
}
