//go:build linux

package dashboard

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spillway-dev/spillway/e2e/framework"
)

// Selectors of the page's state.
const (
	Live  = `#freshness[data-state="live"]`
	Stale = `#freshness[data-state="stale"]`
)

// Texts returns the rendered text of each visible element that a CSS selector matches, with single spaces.
func (b *Browser) Texts(ctx context.Context, selector string) (texts []string, err error) {
	err = b.Run(ctx, &texts, `return [...document.querySelectorAll(arguments[0])].filter(e => e.checkVisibility())
		.map(e => (e.innerText ?? e.textContent).replace(/\s+/g, " ").trim())`, selector)
	return texts, err
}

// Check returns an error unless a visible element matches selector and contains all parts in its text.
func (b *Browser) Check(ctx context.Context, selector string, parts ...string) error {
	texts, err := b.Texts(ctx, selector)
	if err != nil {
		return err
	}
	for _, text := range texts {
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, strings.Join(strings.Fields(part), " ")) }) {
			return nil
		}
	}
	return fmt.Errorf("want %s with the text %q, got %q", selector, parts, texts)
}

// WaitFor waits until Check succeeds.
func (b *Browser) WaitFor(ctx context.Context, selector string, parts ...string) error {
	return framework.PollUntil(ctx, Timeout, func(ctx context.Context) error { return b.Check(ctx, selector, parts...) })
}

// Activate waits for an element, presses Tab until it has the focus, and presses Enter.
func (b *Browser) Activate(ctx context.Context, selector string) error {
	const maxTabs = 100
	if err := b.WaitFor(ctx, selector); err != nil {
		return err
	}

	for range maxTabs {
		var focused bool
		if err := b.Run(ctx, &focused, "return document.activeElement.matches(arguments[0])", selector); err != nil {
			return err
		}
		if focused {
			return b.Press(ctx, KeyEnter)
		}
		if err := b.Press(ctx, KeyTab); err != nil {
			return err
		}
	}

	return fmt.Errorf("%s does not have the focus after %d presses of Tab", selector, maxTabs)
}

// Explain opens the explanation of a pod with the keyboard. workload is NAMESPACE/KIND/NAME.
func (b *Browser) Explain(ctx context.Context, workload, pod string) error {
	for _, button := range []string{WorkloadRow(workload) + " button", fmt.Sprintf("#details button[data-pod=%q]", pod)} {
		if err := b.Activate(ctx, button); err != nil {
			return err
		}
	}
	return b.WaitFor(ctx, "#explanation .verdict")
}

// WorkloadRow returns the selector of the row of NAMESPACE/KIND/NAME.
func WorkloadRow(workload string) string {
	return fmt.Sprintf("#workloads tr[data-workload=%q]", workload)
}

// Legend returns the selector of an entry in the chart's legend. place is home, unscheduled or peer/NAME.
func Legend(place string) string { return fmt.Sprintf("#history [data-place=%q]", place) }
