//go:build linux

package main

import (
	"net"
	"strings"
	"testing"
)

func TestListenOnePort_InvalidFlags(t *testing.T) {
	for name, row := range map[string]struct {
		o         controllerOptions
		inCluster bool
		want      string
	}{
		"off": {controllerOptions{}, true, ""},
		"with a webhook address": {controllerOptions{onePort: 10250, webhook: webhookOptions{address: ":9443"}}, true,
			"remove --webhook-address"},
		"with a webhook URL": {controllerOptions{onePort: 10250, webhook: webhookOptions{url: "https://192.0.2.7"}},
			true, "remove --webhook-address"},
		"outside a cluster": {controllerOptions{onePort: 10250}, false, "run this in a cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("KUBERNETES_SERVICE_HOST", map[bool]string{true: "10.96.0.1"}[row.inCluster])
			server, err := row.o.listenOnePort()
			if server != nil || (err == nil) != (row.want == "") || (err != nil && !strings.Contains(err.Error(), row.want)) {
				t.Errorf("%v, error %v, want %q", server, err, row.want)
			}
		})
	}
}

func TestShareListener(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var o controllerOptions
	server := o.shareListener(listener)
	if o.kubelet.sharedPort != server.Port || o.usage.onePort != server || o.webhook.listener.Addr().String() != listener.Addr().String() {
		t.Errorf("not all servers use port %d: %+v", server.Port, o)
	}
}
