//go:build linux

package main

import (
	"fmt"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// clientOptions are the flags that select the cluster.
type clientOptions struct{ kubeconfig, context string }

func (o *clientOptions) addFlags(f *pflag.FlagSet) {
	f.StringVar(&o.kubeconfig, "kubeconfig", "", "path to the kubeconfig of the cluster (default: the in-cluster configuration)")
	f.StringVar(&o.context, "context", "", "kubeconfig context to use (default: the current context)")
}

// restConfig returns the cluster's configuration without a client-side rate limit. The controllers limit their own rate.
func (o *clientOptions) restConfig() (*rest.Config, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = o.kubeconfig
	config, err := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(
		rules, &clientcmd.ConfigOverrides{CurrentContext: o.context}).ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("load the cluster's configuration: %w (set --kubeconfig, or run in a cluster)", err)
	}

	config.QPS = -1
	config.DisableCompression = true // not worth the CPU within a cluster
	config.UserAgent = "spillwayd"
	instrumentClient(config)
	return config, nil
}

// newProtobufClient returns a client for the built-in APIs that prefers protobuf to JSON.
func newProtobufClient(config *rest.Config) (kubernetes.Interface, error) {
	config = rest.CopyConfig(config)
	config.ContentType = runtime.ContentTypeProtobuf
	config.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("create client for %s: %w", config.Host, err)
	}
	return client, nil
}
