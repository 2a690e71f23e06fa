package kubelet

// Deprecated: Use ReservePort.
func (s *Server) Keep(node string, port uint16) { s.ReservePort(node, port) }
