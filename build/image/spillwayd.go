package image

// Repository is the chart's default image repository for spillwayd.
const Repository = "ghcr.io/spillway-dev/spillwayd"

// Spillwayd returns the spec of the spillwayd image, for both releases and the lab.
func Spillwayd(program, arch string) Spec {
	return Spec{Arch: arch, Program: program, Name: "spillwayd", User: NonRootUser, RootCAs: true}
}
