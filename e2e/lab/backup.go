//go:build linux

package lab

import (
	"context"
	"fmt"
	"os"
)

// Backup copies the cluster's etcd data. etcd is stopped during the copy.
func (c *Cluster) Backup(ctx context.Context) error {
	if err := c.Component(Etcd).Stop(ctx); err != nil {
		return err
	}
	if err := c.replaceDir(c.layout.file("etcd"), c.layout.file("backup")); err != nil {
		return err
	}
	return c.Restart(ctx, Etcd)
}

// RestoreBackup restores the last Backup and restarts the components in the order that the Kubernetes documentation
// gives: etcd, the API server, then every component that caches objects. Without a restart, the scheduler would keep
// watching from a future resourceVersion and miss the pods created before that version is reached.
func (c *Cluster) RestoreBackup(ctx context.Context) error {
	cachingComponents := []string{ControllerManager, Scheduler, Kwok}
	for _, name := range append([]string{APIServer, Etcd}, cachingComponents...) {
		if p := c.Component(name); p != nil {
			if err := p.Kill(); err != nil {
				return err
			}
		}
	}

	if err := c.replaceDir(c.layout.file("backup"), c.layout.file("etcd")); err != nil {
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

	for _, name := range cachingComponents {
		if p := c.Component(name); p != nil {
			if err := p.Restart(); err != nil {
				return err
			}
		}
	}
	return nil
}

// replaceDir replaces the directory to with a copy of from.
func (c *Cluster) replaceDir(from, to string) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return fmt.Errorf("copy etcd data of cluster %s: %w", c.Name(), err)
	}
	return nil
}
