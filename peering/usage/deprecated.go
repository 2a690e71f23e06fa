package usage

import "net/netip"

// Deprecated: Use Addr.
func (s *Server) At() netip.AddrPort { return s.Addr() }
