//go:build linux

package testbed

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// CutTunnel drops all packets between the nodes of the two clusters for some time. The API servers stay reachable.
func (b *Testbed) CutTunnel(ctx context.Context, duration time.Duration) error {
	plan := b.Lab.RealNodes().Plan().Clusters
	err := b.nftOnRouter(ctx, fmt.Sprintf(`add table inet cut
add chain inet cut forward { type filter hook forward priority 0; }
add rule inet cut forward ip saddr %[1]s ip daddr %[2]s drop
add rule inet cut forward ip saddr %[2]s ip daddr %[1]s drop
`, plan[0].NodeCIDR, plan[1].NodeCIDR))
	if err != nil {
		return err
	}

	select {
	case <-time.After(duration):
	case <-ctx.Done():
	}
	return b.nftOnRouter(context.WithoutCancel(ctx), "delete table inet cut\n")
}

func (b *Testbed) nftOnRouter(ctx context.Context, script string) error {
	cmd, err := b.Lab.RealNodes().RouterCommand(ctx, "nft", "-f", "-")
	if err != nil {
		return err
	}

	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	return nil
}
