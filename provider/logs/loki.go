package logs

import (
	"cmp"
	"encoding/json"
	"strconv"
)

type lokiStream struct {
	Stream map[string]string `json:"stream"`
	Values [][2]string       `json:"values"`
}

// encodeLoki encodes a request for Loki's push API. It uses the pod labels of Promtail and Alloy, which most dashboards
// query.
func encodeLoki(batch []*chunk) ([]byte, error) {
	var streams []*lokiStream
	bySource := map[*source]*lokiStream{}
	for _, c := range batch {
		s := bySource[c.source]
		if s == nil {
			s = &lokiStream{Stream: lokiLabels(c.source)}
			bySource[c.source] = s
			streams = append(streams, s)
		}
		for _, l := range c.lines {
			s.Values = append(s.Values, [2]string{strconv.FormatInt(l.timestamp, 10), l.text})
		}
	}

	return json.Marshal(map[string]any{"streams": streams})
}

func lokiLabels(s *source) map[string]string {
	app := cmp.Or(s.labels[labelName], s.labels[labelApp], s.owner, s.pod)
	labels := map[string]string{
		"namespace": s.namespace, "pod": s.pod, "container": s.container, "node_name": s.node, "app": app, "job": s.namespace + "/" + app,
	}
	for label, name := range map[string]string{"instance": labelInstance, "component": labelComponent} {
		if value := s.labels[name]; value != "" {
			labels[label] = value
		}
	}
	return labels
}
