//go:build linux

package lab

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/spillway-dev/spillway/e2e/lab/realnode"
)

// Attach returns the named running lab, which another process owns and serves (see Serve). Operations that need the
// owner are forwarded to it. An attached lab cannot start clusters or Spillway. Its Down stops only the processes that
// its Start started.
func Attach(name string) (*Lab, error) {
	state, err := ReadState(name)
	if err != nil {
		return nil, err
	}
	if !state.Ready || !IsAlive(name) {
		return nil, fmt.Errorf("use lab %s: it is starting or stopping, or its owner has exited; see `lab status`", name)
	}

	l := &Lab{opts: Options{Name: name, Serve: true}, dir: Dir(name), startedAt: time.Now(), out: io.Discard, state: state, attached: true}
	for i := range state.Clusters {
		c, err := attachCluster(l, i)
		if err != nil {
			return nil, fmt.Errorf("use cluster %s of lab %s: %w", state.Clusters[i].Name, name, err)
		}
		l.clusters = append(l.clusters, c)
	}

	nodes, err := realnode.Open(realDir(name))
	switch {
	case err == nil:
		l.real = &realNodes{plan: nodes.Plan(), nodes: nodes}
	case !errors.Is(err, realnode.ErrNotRunning):
		return nil, err
	}
	return l, nil
}

func attachCluster(l *Lab, index int) (*Cluster, error) {
	s := l.state.Clusters[index]
	dir := filepath.Join(l.dir, "run", s.Name)
	c := &Cluster{
		lab: l, index: index, layout: layout{pki: pki{dir: dir}, name: s.Name, dir: dir, podCIDR: s.PodCIDR, serviceCIDR: s.ServiceCIDR},
		opts: ClusterOptions{Name: s.Name, PodCIDR: s.PodCIDR, ServiceCIDR: s.ServiceCIDR, Real: s.Real, Network: s.Network},
	}
	c.callOwner = func(ctx context.Context, action string, request, response any) error {
		return callControl(ctx, l.Name(), []string{"clusters", s.Name, action}, request, response)
	}
	c.link = &Link{ownerAddr: strings.TrimPrefix(s.Proxy, "https://"), callOwner: func(request linkRequest) (now LinkState, err error) {
		return now, c.callOwner(context.Background(), "link", request, &now) // a local socket responds immediately
	}}

	var err error
	if c.ca, err = readAuthority(c.layout.cert("ca"), c.layout.key("ca")); err != nil {
		return nil, err
	}

	kubeconfig, err := clientcmd.LoadFromFile(l.Kubeconfig())
	if err != nil {
		return nil, fmt.Errorf("read its kubeconfig: %w", err)
	}

	direct := s.Name + "-direct"
	user := kubeconfig.AuthInfos[direct]
	if user == nil {
		return nil, fmt.Errorf("%s has no user %s", l.Kubeconfig(), direct)
	}

	c.admin = access{name: direct, server: s.Server, ca: c.ca.certPEM, cert: user.ClientCertificateData, key: user.ClientKeyData}
	return c, nil
}

// readAuthority loads a CA that newAuthority created.
func readAuthority(certFile, keyFile string) (*authority, error) {
	a := &authority{}
	var err error
	if a.certPEM, err = os.ReadFile(certFile); err != nil {
		return nil, err
	}
	if a.keyPEM, err = os.ReadFile(keyFile); err != nil {
		return nil, err
	}

	cert, _ := pem.Decode(a.certPEM)
	key, _ := pem.Decode(a.keyPEM)
	if cert == nil || key == nil {
		return nil, fmt.Errorf("%s or %s is not valid PEM", certFile, keyFile)
	}
	if a.cert, err = x509.ParseCertificate(cert.Bytes); err != nil {
		return nil, fmt.Errorf("read %s: %w", certFile, err)
	}
	if a.key, err = x509.ParseECPrivateKey(key.Bytes); err != nil {
		return nil, fmt.Errorf("read %s: %w", keyFile, err)
	}

	return a, nil
}

// component returns the current state of a process that the lab's owner started, or nil if there is none with that
// name.
func (l *Lab) component(name string) *Proc {
	state, err := ReadState(l.Name())
	if err != nil {
		return nil
	}
	for _, p := range state.Processes {
		if p.Name == name {
			return &Proc{spec: Process{Name: name}, log: filepath.Join(l.dir, "log", name+".log"), run: &run{process: p}}
		}
	}
	return nil
}
