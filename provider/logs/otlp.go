package logs

import (
	"fmt"

	collector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/otlp/logs/v1"
	resource "go.opentelemetry.io/proto/otlp/resource/v1"
	"google.golang.org/protobuf/proto"
)

// lineOverhead is the encoded size of a line without its text.
const lineOverhead = 32

// encodeOTLP encodes an OTLP request that follows OpenTelemetry's semantic conventions. The observed time is when the
// container runtime read the line. It must not change on a retry, or Loki stores the line again.
func encodeOTLP(batch []*chunk) ([]byte, error) {
	request := &collector.ExportLogsServiceRequest{}
	scopes := map[*source]*otlp.ScopeLogs{}
	for _, c := range batch {
		scope := scopes[c.source]
		if scope == nil {
			scope = &otlp.ScopeLogs{Scope: &common.InstrumentationScope{Name: "spillway"}}
			scopes[c.source] = scope
			request.ResourceLogs = append(request.ResourceLogs, &otlp.ResourceLogs{
				Resource: &resource.Resource{Attributes: resourceAttributes(c.source)}, ScopeLogs: []*otlp.ScopeLogs{scope},
			})
		}

		for _, l := range c.lines {
			scope.LogRecords = append(scope.LogRecords, &otlp.LogRecord{
				TimeUnixNano: uint64(l.timestamp), ObservedTimeUnixNano: uint64(l.timestamp), Body: stringValue(l.text),
			})
		}
	}

	return proto.Marshal(request)
}

func resourceAttributes(s *source) []*common.KeyValue {
	list := []*common.KeyValue{
		{Key: "service.name", Value: stringValue(s.service)},
		{Key: "k8s.namespace.name", Value: stringValue(s.namespace)},
		{Key: "k8s.pod.name", Value: stringValue(s.pod)},
		{Key: "k8s.pod.uid", Value: stringValue(s.uid)},
		{Key: "k8s.container.name", Value: stringValue(s.container)},
		{Key: "k8s.container.restart_count", Value: &common.AnyValue{Value: &common.AnyValue_IntValue{IntValue: int64(s.restarts)}}},
		{Key: "k8s.node.name", Value: stringValue(s.node)},
	}

	if s.kind != "" {
		list = append(list, &common.KeyValue{Key: "k8s." + s.kind + ".name", Value: stringValue(s.owner)})
	}

	for _, name := range appLabels() {
		if value := s.labels[name]; value != "" {
			list = append(list, &common.KeyValue{Key: "k8s.pod.label." + name, Value: stringValue(value)})
		}
	}
	return list
}

func stringValue(s string) *common.AnyValue {
	return &common.AnyValue{Value: &common.AnyValue_StringValue{StringValue: s}}
}

// otlpPartialSuccess returns an error if a successful response reports rejected lines, and counts them.
func otlpPartialSuccess(body []byte) error {
	var response collector.ExportLogsServiceResponse
	if err := proto.Unmarshal(body, &response); err != nil {
		return nil // some stores do not respond with protobuf
	}
	if n := response.GetPartialSuccess().GetRejectedLogRecords(); n > 0 {
		partiallyRejectedLines.WithLabelValues().Add(float64(n))
		return fmt.Errorf("the log store dropped %d lines: %s", n, response.GetPartialSuccess().GetErrorMessage())
	}
	return nil
}
