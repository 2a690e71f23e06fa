package records

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// ack is an acknowledged record.
type ack struct {
	number         int
	token, cluster string
	time           time.Time
}

func (a ack) String() string {
	return fmt.Sprintf("record %d of %s at %s", a.number, a.cluster, a.time.Format("15:04:05.000"))
}

func (a ack) isIn(file []byte) bool {
	end := a.number * recordLength
	return end <= len(file) && string(file[end-recordLength:end]) == formatRecord(a.number, a.token)
}

// Ledger holds the acknowledgements for one volume. The zero value is empty. It is safe for concurrent use.
type Ledger struct {
	mu       sync.Mutex // guards the following
	acks     []ack      // in order of arrival
	conflict error
}

// Append requests a record from the Writer at url, which runs in the named cluster. An error means that the record may
// or may not exist.
func (l *Ledger) Append(ctx context.Context, client *http.Client, url, cluster string) error {
	previous := l.last()
	token := rand.Text()[:tokenLength]
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(token))
	if err != nil {
		return err
	}

	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}

	number, err := strconv.Atoi(string(body))
	if err != nil || number < 1 || response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answered %s: %s", url, response.Status, body)
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	a := ack{number: number, token: token, cluster: cluster, time: time.Now()}
	if number <= previous.number && l.conflict == nil {
		l.conflict = fmt.Errorf("a pod had old or empty data: %s followed %s", a, previous)
	}

	l.acks = append(l.acks, a)
	return nil
}

func (l *Ledger) last() ack {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.acks) == 0 {
		return ack{}
	}
	return l.acks[len(l.acks)-1]
}

// Last returns the cluster and the time of the latest acknowledgement, or zero values.
func (l *Ledger) Last() (cluster string, at time.Time) {
	a := l.last()
	return a.cluster, a.time
}

// Verify calls read to get the Writer's file. It returns an error if the file lacks a record that was acknowledged
// before, or if a Writer has ever continued from old data.
func (l *Ledger) Verify(read func() ([]byte, error)) error {
	l.mu.Lock()
	acks := slices.Clone(l.acks)
	conflict := l.conflict
	l.mu.Unlock()

	if conflict != nil {
		return conflict
	}

	file, err := read()
	if err != nil {
		return err
	}

	total := len(acks)
	if lost := slices.DeleteFunc(acks, func(a ack) bool { return a.isIn(file) }); len(lost) > 0 {
		return fmt.Errorf("%d of %d acknowledged records are lost, from %s to %s", len(lost), total, lost[0], lost[len(lost)-1])
	}
	return nil
}

// Discard forgets the acknowledgements from a cluster. Append must not run meanwhile.
func (l *Ledger) Discard(cluster string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acks = slices.DeleteFunc(l.acks, func(a ack) bool { return a.cluster == cluster })
}

// CountIn returns how many of the records that a cluster has acknowledged are in file.
func (l *Ledger) CountIn(file []byte, cluster string) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.acks {
		if a.cluster == cluster && a.isIn(file) {
			count++
		}
	}
	return count
}

// Downtime returns the time between the acknowledgements before and after the latest change of the cluster, or 0.
func (l *Ledger) Downtime() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := len(l.acks) - 1; i > 0; i-- {
		if l.acks[i].cluster != l.acks[i-1].cluster {
			return l.acks[i].time.Sub(l.acks[i-1].time)
		}
	}
	return 0
}
