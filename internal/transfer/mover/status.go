package mover

import "time"

// Status is what the mover at home reports about both ends of a transfer.
type Status struct {
	// Connected is true while the two movers have a session.
	Connected bool `json:"connected"`
	// Checked is true once the source has been scanned and the target has proved that it can hold the data: it has the
	// space, and supports the owners, modes and extended attributes.
	Checked bool `json:"checked"`
	// Error is the latest error, until the next progress. The movers keep retrying unless Fatal is true.
	Error string `json:"error,omitempty"`
	// Fatal is true if retrying cannot help, as for a target that is too small or a file that cannot be read.
	Fatal bool `json:"fatal,omitempty"`

	// Restricted is true if the movers run as the workload's user.
	Restricted bool `json:"restricted,omitempty"`

	// Current is the round in progress, or the final round once that has ended.
	Current Round `json:"current"`
	// Finished holds the last few complete rounds of this session, oldest first.
	Finished []Round `json:"finished,omitempty"`
	// SentBytes is the amount of file data that all rounds have sent.
	SentBytes int64 `json:"sentBytes"`
	// BytesPerSecond is the recent rate of Current.CopiedBytes.
	BytesPerSecond int64 `json:"bytesPerSecond"`
}

// Round is one pass over all volumes of a transfer.
type Round struct {
	// Number starts at 1.
	Number int32 `json:"number"`
	// Nonce is the value with which the controller requested a final round. It is empty for other rounds.
	Nonce string `json:"nonce,omitempty"`
	// TotalBytes is the amount of data at the source, without holes. CopiedBytes is how much of it was sent or found
	// unchanged, and SentBytes how much was sent.
	TotalBytes  int64 `json:"totalBytes"`
	CopiedBytes int64 `json:"copiedBytes"`
	SentBytes   int64 `json:"sentBytes"`
	// Duration is how long the round took, or has taken so far, without the time that it waited for the read limit.
	Duration time.Duration `json:"duration"`
	Skips    Skips         `json:"skips,omitzero"`
	// SourceDigest and TargetDigest cover the names, content and metadata of all files. They are set at the end of a
	// final round that had no error, after the target was synced to disk.
	SourceDigest string `json:"sourceDigest,omitempty"`
	TargetDigest string `json:"targetDigest,omitempty"`
}

// Skips is what a round with Settings.SkipUnchanged has not read.
type Skips struct {
	// Bytes is the data of the files that were skipped. ChangedBytes is the part of it in files that have changed since the
	// sender's first scan.
	Bytes        int64 `json:"bytes,omitempty"`
	ChangedBytes int64 `json:"changedBytes,omitempty"`
	// BytesPerSecond is the rate of the last round that read most of the data.
	BytesPerSecond int64 `json:"bytesPerSecond,omitempty"`
	// Observed is the time from the sender's first scan to the start of this round.
	Observed time.Duration `json:"observed,omitempty"`
	// Settling is true if no earlier round could prove a file unchanged, so that a later one will be shorter.
	Settling bool `json:"settling,omitempty"`
	// Unsupported is true if a volume is read in full because of its file system.
	Unsupported bool `json:"unsupported,omitempty"`
}

// IsVerified reports whether r is the final round with this nonce, and both ends have the same data.
func (r Round) IsVerified(nonce string) bool {
	return nonce != "" && r.Nonce == nonce && r.SourceDigest != "" && r.SourceDigest == r.TargetDigest
}
