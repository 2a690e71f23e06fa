// Package nodepool describes the pool behind a virtual node, and how that description is stored on the Node. It is pure.
package nodepool
