// Package quickstart runs the lab commands of the README, the quickstart, and the bursting and migration guides verbatim
// on real nodes, and checks that they print the output shown there.
//
// The package contains only tests, and they require root and `make prerequisites`. The guides run on `lab up --cloud`.
// There the tests also check that pods keep their IP during the peak, and the advice to a user without a load balancer.
//
//	go test -v -timeout 30m -run TestGuide ./e2e/quickstart
//
//suite:needs cores=0.8 memory=4GiB takes=17m
//suite:needs presubmit name=readme cores=0.6 memory=3GiB takes=2m only=TestReadme,TestParseSteps,TestFirstMissingLine
package quickstart
