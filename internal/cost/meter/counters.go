package meter

import (
	"slices"
	"time"

	"github.com/spillway-dev/spillway/internal/cost"
)

// idleTimeout is how long a counter is kept after its last pod, so that Prometheus scrapes its final value.
const idleTimeout = time.Hour

// Counter is the usage of one resource in one currency. It grows linearly with time, and is modified only when Amount
// or Price changes.
type Counter struct {
	cost.Key
	Resource cost.Resource `json:"resource"`
	// Currency is empty for usage without a price.
	Currency string `json:"currency,omitempty"`
	// Since is the Unix time at which the counter was zero.
	Since int64 `json:"since"`

	// Seconds and Cost are the totals at Time. Amount is requested from then on, at the hourly Price.
	Time    time.Time `json:"time"`
	Seconds float64   `json:"seconds"`
	Cost    float64   `json:"cost"`
	Amount  float64   `json:"amount"`
	Price   float64   `json:"price"`
}

// at returns c with its totals advanced to now.
func (c Counter) at(now time.Time) Counter {
	if elapsed := now.Sub(c.Time); elapsed > 0 {
		c.Time = now
		c.Seconds += c.Amount * elapsed.Seconds()
		c.Cost += c.Amount * elapsed.Hours() * c.Price
	}
	return c
}

// counters are the counters of one peer.
type counters map[cost.Key][]Counter

// set records that from now on the pods of key request amounts at prices. It reports whether that is a change.
func (all counters) set(key cost.Key, amounts cost.Amounts, prices cost.Prices, now time.Time) (changed bool) {
	for _, resource := range append(cost.Resources(), cost.Other, cost.NoRequests) {
		price, known := prices.PerHour[resource]
		currency := ""
		if known {
			currency = prices.Currency
		}

		isCurrent := func(c Counter) bool { return c.Resource == resource && c.Currency == currency }
		if amounts[resource] > 0 && !slices.ContainsFunc(all[key], isCurrent) {
			all[key] = append(all[key], Counter{Key: key, Resource: resource, Currency: currency, Since: now.Unix(), Time: now})
		}

		for i, c := range all[key] {
			amount := 0.0
			if isCurrent(c) {
				amount = amounts[resource]
			}

			if c.Resource == resource && (c.Amount != amount || (amount > 0 && c.Price != price)) {
				c = c.at(now)
				c.Amount = amount
				c.Price = price
				all[key][i] = c
				changed = true
			}
		}
	}

	return changed
}

// stop ends all usage at a time.
func (all counters) stop(at time.Time) {
	for key := range all {
		all.set(key, nil, cost.Prices{}, at)
	}
}

// expire deletes the counters that have been idle for idleTimeout, and reports whether any counter is in use.
func (all counters) expire(now time.Time) (inUse bool) {
	for key, list := range all {
		all[key] = slices.DeleteFunc(list, func(c Counter) bool {
			inUse = inUse || c.Amount > 0
			return c.Amount == 0 && now.Sub(c.Time) > idleTimeout
		})
		if len(all[key]) == 0 {
			delete(all, key)
		}
	}
	return inUse
}

// list returns a copy of all counters, in unspecified order.
func (all counters) list() []Counter {
	var list []Counter
	for _, ofKey := range all {
		list = append(list, ofKey...)
	}
	return list
}
