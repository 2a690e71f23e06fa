package kubelet

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// bearerProtocolPrefix marks the WebSocket subprotocol in which browsers pass a bearer token.
const bearerProtocolPrefix = "base64url.bearer.authorization.k8s.io."

// execQuery turns the query of a kubelet's /exec into PodExecOptions.
func execQuery(query url.Values, container string) url.Values {
	out := attachQuery(query, container)
	if command := query["command"]; len(command) > 0 {
		out["command"] = command // preserves empty arguments
	}
	return out
}

// attachQuery turns the query of a kubelet's /attach into PodAttachOptions.
func attachQuery(query url.Values, container string) url.Values {
	out := url.Values{"container": {container}}
	for apiParam, kubeletParam := range map[string]string{"stdin": "input", "stdout": "output", "stderr": "error", "tty": "tty"} {
		if query.Get(kubeletParam) == "1" {
			out.Set(apiParam, "true")
		}
	}
	return out
}

// portForwardQuery turns the query of a kubelet's /portForward into PodPortForwardOptions. Only WebSocket clients list
// ports in the query; others set them per stream.
func portForwardQuery(query url.Values, _ string) url.Values {
	out := url.Values{}
	for _, ports := range query["port"] {
		out["ports"] = append(out["ports"], strings.Split(ports, ",")...)
	}
	return out
}

// logQuery turns the query of a kubelet's /containerLogs into PodLogOptions. The parameter names are the same, except
// for the legacy "tail".
func logQuery(query url.Values, container string) url.Values {
	out := url.Values{"container": {container}}
	for name, values := range query {
		switch name {
		// callers must not control how the peer verifies its kubelets
		case "container", "insecureSkipTLSVerifyBackend", "tail":
		default:
			out[name] = values
		}
	}

	if tail := query.Get("tail"); tail == "all" {
		out.Del("tailLines")
	} else if tail != "" {
		out.Set("tailLines", tail)
	}
	return out
}

// upgradeHeader returns only those of the caller's headers that the upgrade needs. Credentials and impersonation
// headers are dropped, because the peer must see the request as the tenant's.
func upgradeHeader(from http.Header) http.Header {
	to := http.Header{"Connection": {"Upgrade"}}
	for _, name := range []string{
		"Upgrade", "X-Stream-Protocol-Version", "Sec-Websocket-Key", "Sec-Websocket-Version", "Sec-Websocket-Extensions",
	} {
		if values := from[name]; len(values) > 0 {
			to[name] = slices.Clone(values)
		}
	}

	var protocols []string
	for _, value := range from["Sec-Websocket-Protocol"] {
		for protocol := range strings.SplitSeq(value, ",") {
			protocol = strings.TrimSpace(protocol)
			if protocol != "" && !strings.HasPrefix(protocol, bearerProtocolPrefix) {
				protocols = append(protocols, protocol)
			}
		}
	}

	if len(protocols) > 0 {
		to.Set("Sec-Websocket-Protocol", strings.Join(protocols, ", "))
	}
	return to
}
