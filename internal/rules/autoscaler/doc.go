// Package autoscaler holds what Karpenter and the cluster autoscaler read from pods and write on nodes. It is pure.
package autoscaler
