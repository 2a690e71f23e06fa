package clustertest

import (
	"net/http"
	"strings"
)

// Reads returns the paths of the GET requests since the last call. Metadata-only requests end in " (metadata)".
func (s *Server) Reads() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	reads := s.reads
	s.reads = nil
	return reads
}

func (s *Server) recordRead(r *http.Request) {
	if r.Method != http.MethodGet {
		return
	}
	path := r.URL.Path
	if wantsMetadata(r) {
		path += " (metadata)"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reads = append(s.reads, path)
}

func wantsMetadata(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept"), "as=PartialObjectMetadata")
}
