// Package logs ships the logs of pods on virtual nodes to the home cluster's log store.
//
// Log agents read the files of their own node, and a virtual node has none. This package reads logs as kubectl logs
// does: through the home cluster's API server, under local names. It knows nothing about peers or twins.
//
//	c := logs.New(logs.Config{Client: client, Store: store, Nodes: "spillway.dev/peer", Namespace: "spillway-system", Log: log})
//	err := c.Run(ctx)
//
// Each container has a reader, and a single sender serves the readers in turn. There is no queue: while the store is
// unavailable, the readers block.
package logs

import "time"

const (
	// maxLineSize is the size above which a line is split. Stores reject or truncate long lines: Loki and VictoriaLogs
	// from 256 KiB, including labels.
	maxLineSize = 128 << 10
	// maxChunkSize is how much a reader passes to the sender per turn, so that a noisy container cannot starve others.
	maxChunkSize = 64 << 10
	// maxBatchSize is the uncompressed size of a request. Proxies commonly reject more than 1 MiB.
	maxBatchSize = 1000 << 10
	// maxBatchLines is the number of lines at which a batch is full.
	maxBatchLines = 10_000
	// batchTimeout is how long a partial batch waits for more lines.
	batchTimeout = time.Second
	// readBufferSize is the buffer that each reader holds, even when idle.
	readBufferSize = 4 << 10
	// maxOpeningPerNode is how many streams of one virtual node are requested at a time. Nodes share no limit, so a
	// slow peer delays only its own logs.
	maxOpeningPerNode = 32
)
