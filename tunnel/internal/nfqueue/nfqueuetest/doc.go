// Package nfqueuetest keeps a packet waiting in an NFQUEUE, as a NetworkPolicy engine does.
package nfqueuetest
