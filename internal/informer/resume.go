package informer

import (
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
)

// retriedAfter is how long client-go waits before it tries by itself to begin a watch again.
const retriedAfter = time.Second

// outage says that a watch could not be begun. A watch that goes on after it would miss things where the API server came back from a backup:
// that one counts its versions from an earlier one, so that nothing is new until it has passed the last that was seen, and what the backup
// lacks would be taken to be there for ever. The zero value is ready.
type outage struct {
	was  atomic.Bool
	slow atomic.Bool // the last watch took long to begin, and what there is was listed for that
}

// resume begins a watch. After an outage it says instead that the version is too old, and the Reflector lists.
func (u *outage) resume(o metav1.ListOptions, begin func(metav1.ListOptions) (watch.Interface, error)) (watch.Interface, error) {
	if o.SendInitialEvents != nil || o.ResourceVersion == "" || o.ResourceVersion == "0" {
		latest(&o) // is a list itself
		return begin(o)
	}
	if u.was.Swap(false) {
		return nil, errAway()
	}
	began := time.Now()
	w, err := begin(o)
	if err != nil {
		u.was.Store(true)
		return nil, err
	}
	// Nobody can tell an API server that is slow from one that was away. Twice in a row it is slow.
	if slow := time.Since(began) >= retriedAfter; !slow {
		u.slow.Store(false)
	} else if !u.slow.Swap(true) {
		w.Stop()
		return nil, errAway()
	}
	return w, nil
}

func errAway() error {
	return apierrors.NewResourceExpired("the API server was away: what it has is listed again")
}

// latest has a list that should not be older than a version be that of this moment instead. Otherwise an API server that came back from a
// backup would not answer before it has counted up to that version, which may take days.
func latest(o *metav1.ListOptions) {
	if o.ResourceVersion != "" && o.ResourceVersion != "0" && o.ResourceVersionMatch != metav1.ResourceVersionMatchExact {
		o.ResourceVersion = ""
		if o.SendInitialEvents == nil {
			o.ResourceVersionMatch = ""
		}
	}
}
