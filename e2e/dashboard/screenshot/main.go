//go:build linux

// Command screenshot takes pictures of the dashboard on a lab with three clusters: docs/dashboard.png, and whole pages
// of an empty, a busy and a broken cluster in bin/screenshots. It needs root, and runs in the root of the checkout.
//
//	make screenshot
//	make screenshot KEEP=1    stays in the busy state until it is interrupted
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spillway-dev/spillway/e2e/dashboard"
	"github.com/spillway-dev/spillway/e2e/framework"
	"github.com/spillway-dev/spillway/e2e/lab"
	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Getenv("KEEP") != "" && os.Getenv("KEEP") != "0")
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "screenshot:", err)
		os.Exit(1)
	}
}

// session is a lab with a browser that shows its dashboard.
type session struct {
	*dashboard.Testbed
	browser *dashboard.Browser
	server  dashboard.Server
	width   int // of the window
}

// step is a part of the session.
type step struct {
	name string
	run  func(context.Context) error
}

func run(ctx context.Context, keep bool) (err error) {
	if missing := slices.Concat(framework.MissingPrerequisites(), realnode.StoragePreflight()); len(missing) > 0 {
		return errors.New(strings.Join(missing, "; "))
	}
	if err := errors.Join(dashboard.MissingPrerequisites(), os.MkdirAll(pagesDir, 0o755)); err != nil {
		return err
	}

	s := &session{width: windowWidth}
	if s.Testbed, err = dashboard.Start(ctx, lab.Options{InCluster: true, Clusters: clusters()}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Lab.Down(context.WithoutCancel(ctx))) }()

	last := step{"break the clusters", s.captureBroken}
	if keep {
		last = step{"keep the clusters busy", s.keepBusy}
	}

	for _, step := range []step{
		{"install Spillway", s.install}, {"open the dashboard", s.captureEmpty}, {"peer the clusters", s.peer},
		{"start the workloads", s.deploy}, {"burst and migrate", s.captureBusy}, last,
	} {
		fmt.Println(step.name)
		if err := step.run(ctx); err != nil {
			if s.browser != nil && ctx.Err() == nil {
				err = errors.Join(err, s.capturePage(ctx, "failure"))
			}
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}

	return nil
}

func (s *session) captureEmpty(ctx context.Context) (err error) {
	if s.server, err = s.StartDashboard(ctx, "dashboard", s.Lab.Kubeconfig()); err != nil {
		return err
	}
	if s.browser, err = s.StartBrowser(ctx); err != nil {
		return err
	}
	if err := s.load(ctx); err != nil {
		return err
	}
	return s.capturePage(ctx, "empty")
}

// load reloads the page, which resets its chart.
func (s *session) load(ctx context.Context) error {
	if err := s.browser.Open(ctx, s.server.URL); err != nil {
		return err
	}
	return s.browser.WaitFor(ctx, dashboard.Live)
}

func (s *session) captureBusy(ctx context.Context) error {
	if err := s.load(ctx); err != nil {
		return err
	}
	if err := s.Apply(ctx, dashboard.Home, migrations); err != nil {
		return err
	}
	if err := s.burst(ctx); err != nil {
		return err
	}

	for _, selector := range []string{`.step[data-state="done"]`, ".transfer"} {
		if err := s.browser.WaitFor(ctx, "#migrations "+selector); err != nil {
			return err
		}
	}

	// A policy's count of pods follows its message within seconds.
	err := framework.PollUntil(ctx, dashboard.Timeout, func(ctx context.Context) error {
		const row = `[data-policy="batch/reports"]`
		var count string
		if err := s.browser.Run(ctx, &count, "return document.querySelector(arguments[0]).textContent", row+" .number"); err != nil {
			return err
		}
		return s.browser.Check(ctx, row, count+" in peers")
	})
	if err != nil {
		return err
	}

	if err := s.captureForDocs(ctx); err != nil {
		return err
	}
	return s.capturePage(ctx, "busy")
}

// keepBusy repeats the burst until ctx is done.
func (s *session) keepBusy(ctx context.Context) error {
	fmt.Printf("\nThe dashboard is at %s\nFor another one: KUBECONFIG=%s %s dashboard\nCtrl-C removes the clusters.\n",
		s.server.URL, s.Lab.Kubeconfig(), s.CLI())
	for {
		err := s.burst(ctx)
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// captureBroken takes pictures with a lost peer and a failing pod, and then without home's API server.
func (s *session) captureBroken(ctx context.Context) error {
	pod, err := s.CrashPod(ctx, "inference", "back-off 2m40s restarting failed container=app", "Back-off restarting failed container app")
	if err != nil {
		return err
	}

	for _, change := range []func() error{
		func() error { return s.Lab.Cluster(edge).Link().Cut(lab.Refuse) },
		func() error { return s.Clusters[edge].Kill(ctx, edge+"-real-1") },
		func() error {
			return s.browser.WaitFor(ctx, `#map [data-peer="edge"][data-ready="False"]`, "Tunnel down")
		},
		func() error { return s.browser.WaitFor(ctx, "#problems .problem", "Unreachable") },
		func() error { return s.capturePage(ctx, "broken") },
		func() error {
			phone := *s
			phone.width = phoneWidth
			return errors.Join(phone.capturePage(ctx, "phone"), s.resize(ctx, "light", windowHeight))
		},
		func() error { return s.browser.Explain(ctx, "ml/Deployment/inference", pod) },
		func() error { return s.captureThemes(ctx, "explain", windowHeight) },
		func() error { return s.browser.Press(ctx, dashboard.KeyEscape) },
		func() error { return s.Lab.Cluster(dashboard.Home).Link().Cut(lab.Refuse) },
		func() error { return s.browser.WaitFor(ctx, dashboard.Stale) },
	} {
		if err := change(); err != nil {
			return err
		}
	}

	return s.capturePage(ctx, "stale")
}
