package admission

import "context"

// Deprecated: Use EnforceShares.
func (s *Server) Judge(ctx context.Context, shares Shares) { s.EnforceShares(ctx, shares) }

// Deprecated: Use Drain.
func (s *Server) Leave() { s.Drain() }
