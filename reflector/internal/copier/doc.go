// Package copier keeps the copies of one kind of object up to date in all tenant namespaces. A Config describes the
// kind, and a Copier does the rest: it caches the kind at home and in each tenant namespace, and creates, updates and
// deletes copies with one write per step.
//
// The package knows no particular kind. The objects and volumes controllers supply the Configs.
package copier
