package exchange

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"k8s.io/apimachinery/pkg/types"

	"github.com/spillway-dev/spillway/peering/clusterset"
)

// maxMessageBytes limits an export as JSON. A ConfigMap holds 1 MiB, including its metadata.
const maxMessageBytes = 1<<20 - 4096

// ErrTooLarge means that an export does not fit into one object, even without its endpoints.
var ErrTooLarge = errors.New("the export is too large")

// encode returns an export as JSON. It truncates an export that is too large, and returns the number of omitted
// endpoints.
func encode(export clusterset.Export) (text string, omitted int, err error) {
	export = export.WithoutLocalFields()
	part := export
	limit := clusterset.MaxSize()
	endpoints := 0
	for _, s := range export.Slices {
		endpoints += len(s.Endpoints)
	}

	if endpoints > clusterset.MaxEndpoints {
		part, omitted = export.Truncate(limit)
	}
	if err := clusterset.Validate(part); err != nil {
		return "", 0, err // the peer would refuse it
	}

	for {
		data, err := json.Marshal(part)
		switch {
		case err != nil:
			return "", 0, err
		case len(data) <= maxMessageBytes:
			return string(data), omitted, nil
		case limit.Addresses == 0:
			return "", 0, fmt.Errorf("%w: it takes %d KiB without endpoints: export fewer labels and annotations",
				ErrTooLarge, len(data)>>10)
		}

		limit.Addresses = limit.Addresses * 3 / 4
		part, omitted = export.Truncate(limit)
	}
}

// decode parses and validates what a peer exports under a name.
func decode(text string, key types.NamespacedName) (clusterset.Export, error) {
	var export clusterset.Export
	if err := json.Unmarshal([]byte(text), &export); err != nil {
		return clusterset.Export{}, err
	}
	if export.Namespace != key.Namespace || export.Name != key.Name {
		return clusterset.Export{}, fmt.Errorf("it describes another Service, %s/%s", export.Namespace, export.Name)
	}
	return export.WithoutLocalFields(), clusterset.Validate(export)
}

// shortMessage truncates an error for a condition. The error may quote what a peer sent.
func shortMessage(err error) string {
	const maxBytes = 512
	text := err.Error()
	if len(text) > maxBytes {
		return strings.ToValidUTF8(text[:maxBytes], "") + "…"
	}
	return text
}
