// Package fidelity tests that an offloaded pod looks like a local one when observed from home. Each test case creates
// two pods from one manifest, one on a real node of home and one on the virtual node of a peer that has a real node. It
// compares their status, Warning Events, exit codes and restarts, and the files, environment and names that their
// containers see. Some cases update a running pod first. Other tests check that a ConfigMap update reaches mounted
// files, and that StatefulSet pods are named, resolved and replaced the same way in both clusters.
//
// The package contains only tests, and they require root. Intended differences are declared in the test cases and
// explained in docs/reference/differences.md.
//
//	go test -v ./e2e/fidelity
//
//suite:needs cores=0.4 memory=3GiB pair takes=4m
//suite:needs presubmit name=core cores=0.65 memory=3GiB pair takes=9m30s only=TestFidelity,TestDifferences_MatchDocs,TestCases_AreValid,TestCompareViews
package fidelity
