// Package quickstart runs the lab commands of the README, the quickstart, and the bursting and migration guides verbatim
// on real nodes, and checks that they print the output shown there.
//
// The package contains only tests, and they require root and `make prerequisites`. It depends only on the format of the
// pages, not on what the commands do.
//
//	go test -v -timeout 30m -run TestGuide ./e2e/quickstart
//
//suite:needs cores=0.6 memory=3GiB takes=9m
//suite:needs presubmit name=readme cores=0.6 memory=3GiB takes=2m only=TestReadme,TestParseSteps,TestFirstMissingLine
package quickstart
