//go:build linux

package agent

import (
	"errors"
	"fmt"
	"net/http"
	"time"
)

// livenessTimeout is far longer than the period of the agent's loops, which is one to three seconds.
const livenessTimeout = time.Minute

// checkLiveness returns an error if one of the agent's loops is stuck.
func (a *Agent) checkLiveness(*http.Request) error {
	if since := time.Since(time.Unix(0, a.lastReconcile.Load())); since > livenessTimeout {
		return fmt.Errorf("the last reconcile was %s ago", since.Round(time.Second))
	}
	if last, _ := a.engine.LastReconcile(); !last.IsZero() && time.Since(last) > livenessTimeout {
		return fmt.Errorf("the kernel state was last reconciled %s ago", time.Since(last).Round(time.Second))
	}
	return nil
}

// checkReadiness returns an error unless the kernel is known to be in the desired state.
func (a *Agent) checkReadiness(*http.Request) error {
	last, err := a.engine.LastReconcile()
	if last.IsZero() {
		return errors.New("the desired state has not been read yet from the API server or the state file")
	}
	return err
}
