import { bytes, count, plural } from "./format.js";
import { Badge, Bar, Card, colorOf, Empty, html, isForbidden, Limited } from "./ui.js";

export function Pools({ state }) {
  const key = state.pools.length > 0 && html`
    <span class="key muted" aria-hidden="true"><i class="used"></i>used<i class="free"></i>free<i class="growth"></i>can grow</span>`;
  return html`
    <${Card} id="pools" title="Pools" aside=${key}>
      <${Limited} items=${state.pools} limit=${8} render=${(pools) => pools.map((pool) => Pool(pool, state.peers.find((p) => p.name === pool.peer)))} />
      ${!state.pools.length && html`
        <${Empty}>${isForbidden(state, "nodes") || isForbidden(state, "peerings") ? "Pools need permission to watch Nodes and Peerings." : "No capacity is borrowed or shared."}<//>`}
    <//>`;
}

function Pool(pool, peer) {
  const id = `${pool.peer}/${pool.name ?? ""}`;
  const tone = { grows: "active", exhausted: "warning", removed: "warning" }[pool.state];
  return html`
    <div class="item" key="${pool.role}/${id}" data-pool=${id}>
      <div class="item-head">
        <h3>${pool.peer}${pool.name && ` / ${pool.name}`}</h3>
        <${Badge} tone=${tone}>${pool.state}<//>
        ${pool.role === "share" && html`<${Badge}>shared with the peer<//>`}
        ${peer?.ready === "False" && html`<${Badge} tone="error">peer not ready<//>`}
        ${pool.cordoned && html`<${Badge} tone="warning">cordoned<//>`}
        <span class="muted end">${plural(pool.pods, "pod")}${pool.nodes !== undefined && ` · ${plural(pool.nodes, "node")}`}</span>
      </div>
      ${(pool.resources ?? []).map((r) => Resource(r, pool))}
    </div>`;
}

function Resource({ name, used, free, canGrowTo = 0 }, pool) {
  const format = name === "memory" ? bytes : count;
  const total = Math.max(used + free, canGrowTo);
  const parts = [{ kind: "used", value: used }, { kind: "free", value: free }, { kind: "growth", value: total - used - free }];
  return html`
    <div class="resource" style=${{ "--color": colorOf(`peer/${pool.peer}`) }}>
      <span class="muted">${{ cpu: "CPU", memory: "Memory" }[name] ?? name}</span>
      <${Bar} parts=${parts} total=${total} />
      <span>${format(used)} used<span class="muted"> · ${pool.freeAtMost && free > 0 && "≤ "}${format(free)} free${canGrowTo > 0 && ` · can grow to ${format(canGrowTo)}`}</span></span>
    </div>`;
}
