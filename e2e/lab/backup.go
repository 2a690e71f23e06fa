//go:build linux

package lab

import (
	"context"
	"fmt"
	"os"
)

// Backup copies what the cluster has stored. Its etcd is away for that moment.
func (c *Cluster) Backup(ctx context.Context) error {
	if err := c.Component(Etcd).Stop(ctx); err != nil {
		return err
	}
	if err := c.copyStored(c.layout.file("etcd"), c.layout.file("backup")); err != nil {
		return err
	}
	return c.Restart(ctx, Etcd)
}

// RestoreBackup brings back what the cluster had stored at the last Backup, in the order that Kubernetes' manual gives: etcd, the API server,
// and then whatever keeps a copy of objects. That is started anew: a scheduler that goes on watching from a version that has yet to come never
// sees the pods that are made until then.
func (c *Cluster) RestoreBackup(ctx context.Context) error {
	copies := []string{ControllerManager, Scheduler, Kwok}
	for _, name := range append([]string{APIServer, Etcd}, copies...) {
		if p := c.Component(name); p != nil {
			if err := p.Kill(); err != nil {
				return err
			}
		}
	}
	if err := c.copyStored(c.layout.file("backup"), c.layout.file("etcd")); err != nil {
		return err
	}
	if err := c.Component(Etcd).Restart(); err != nil {
		return err
	}
	if err := c.waitFor(ctx, Etcd, c.etcdReady); err != nil {
		return err
	}
	if err := c.Restart(ctx, APIServer); err != nil {
		return err
	}
	for _, name := range copies {
		if p := c.Component(name); p != nil {
			if err := p.Restart(); err != nil {
				return err
			}
		}
	}
	return nil
}

// copyStored makes a folder equal to another.
func (c *Cluster) copyStored(from, to string) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return fmt.Errorf("copy what cluster %s has stored: %w", c.Name(), err)
	}
	return nil
}
