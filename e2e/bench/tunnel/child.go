//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"syscall"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// childEnvVar is set when the program runs as a child. There is one process per network namespace, as in production.
const childEnvVar = "SPILLWAY_BENCH_TUNNEL_CHILD"

// responseFD is the descriptor on which a child responds. It is not stdout, because libraries log there.
const responseFD = 3

// child is a process with its own network and mount namespaces.
type child struct {
	cmd       *exec.Cmd
	in        io.WriteCloser
	out       *os.File
	responses *json.Decoder   // reads out
	handle    *netlink.Handle // in the child's network namespace
}

func startChild(ctx context.Context) (*child, error) {
	c := &child{cmd: exec.CommandContext(ctx, "/proc/self/exe")}
	c.cmd.Env = append(os.Environ(), childEnvVar+"=1")
	c.cmd.Stdout = os.Stderr
	c.cmd.Stderr = os.Stderr
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS, Setpgid: true}

	var err error
	if c.in, err = c.cmd.StdinPipe(); err != nil {
		return nil, fmt.Errorf("start a node: %w", err)
	}

	out, childEnd, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("start a node: %w", err)
	}

	c.out = out
	c.responses = json.NewDecoder(out)
	c.cmd.ExtraFiles = []*os.File{childEnd}
	err = c.cmd.Start()
	_ = childEnd.Close() // so that a read ends when the child exits
	if err != nil {
		_ = out.Close()
		return nil, fmt.Errorf("start a node: %w", err)
	}

	ns, err := netns.GetFromPid(c.pid())
	if err == nil {
		defer ns.Close()
		c.handle, err = netlink.NewHandleAt(ns)
	}
	if err == nil {
		_, err = c.call(request{}) // an empty request waits for the child to start
	}
	if err == nil {
		err = c.setLinkUp("lo")
	}
	if err != nil {
		c.stop()
		return nil, fmt.Errorf("enter network namespace of node: %w", err)
	}

	return c, nil
}

func (c *child) pid() int { return c.cmd.Process.Pid }

func (c *child) stop() {
	if c.handle != nil {
		c.handle.Close()
	}
	_ = c.in.Close()
	_ = c.cmd.Process.Kill()
	_ = c.cmd.Wait()
	_ = c.out.Close()
}

// freeze stops the child so that it uses no CPU while other scenarios are measured.
func (c *child) freeze() error { return c.cmd.Process.Signal(syscall.SIGSTOP) }
func (c *child) thaw() error   { return c.cmd.Process.Signal(syscall.SIGCONT) }

// call sends a request to the child and waits for the response.
func (c *child) call(req request) (response, error) {
	var resp response
	if err := json.NewEncoder(c.in).Encode(req); err != nil {
		return resp, fmt.Errorf("send request to node: %w", err)
	}
	if err := c.responses.Decode(&resp); err != nil {
		return resp, fmt.Errorf("read response from node: %w", err)
	}
	if resp.Error != "" {
		return resp, errors.New(resp.Error)
	}

	return resp, nil
}

func (c *child) setLinkUp(name string) error {
	l, err := c.handle.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find link %s: %w", name, err)
	}
	return c.handle.LinkSetUp(l)
}

// addAddress assigns an address to a link.
func (c *child) addAddress(name string, p netip.Prefix) error {
	l, err := c.handle.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find link %s: %w", name, err)
	}

	a, err := netlink.ParseAddr(p.String())
	if err != nil {
		return err
	}

	a.Flags = unix.IFA_F_NODAD
	if err := c.handle.AddrAdd(l, a); err != nil {
		return fmt.Errorf("add address %s to %s: %w", p, name, err)
	}
	return nil
}

// route describes a kernel route. via and mtu are optional.
type route struct {
	dst  netip.Prefix
	via  netip.Addr
	link string
	mtu  int
}

func (c *child) addRoute(p route) error {
	l, err := c.handle.LinkByName(p.link)
	if err != nil {
		return fmt.Errorf("find link %s: %w", p.link, err)
	}

	dst, err := netlink.ParseIPNet(p.dst.String())
	if err != nil {
		return err
	}

	r := &netlink.Route{Dst: dst, LinkIndex: l.Attrs().Index, MTU: p.mtu}
	if p.via.IsValid() {
		r.Gw = p.via.AsSlice()
	} else {
		r.Scope = netlink.SCOPE_LINK
	}
	if err := c.handle.RouteReplace(r); err != nil {
		return fmt.Errorf("route %s over %s: %w", p.dst, p.link, err)
	}
	return nil
}

// addVethPair connects two children with a veth pair.
func addVethPair(a *child, nameA string, b *child, nameB string) error {
	v := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: nameA, MTU: underlayMTU}, PeerName: nameB, PeerNamespace: netlink.NsPid(b.pid())}
	if err := a.handle.LinkAdd(v); err != nil {
		return fmt.Errorf("connect two nodes: %w", err)
	}
	return errors.Join(a.setLinkUp(nameA), b.setLinkUp(nameB))
}
