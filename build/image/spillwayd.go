package image

// Repository is the name of spillwayd's image that the chart asks for, without a tag.
const Repository = "ghcr.io/spillway-dev/spillwayd"

// Spillwayd is what that image has in it, in a release and in the lab.
func Spillwayd(program, arch string) Spec {
	return Spec{Arch: arch, Program: program, Name: "spillwayd", User: Unprivileged, Roots: true}
}
