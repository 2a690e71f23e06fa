import { bytes, count, milliseconds, plural, sum } from "./format.js";
import { Badge, Card, colorOf, Empty, html, isForbidden, Limited, Swatch } from "./ui.js";

export const ClusterMap = ({ state }) => html`
  <${Card} id="map" title="Clusters"
    aside=${state.peers.some((p) => p.tunnel?.paths) && html`<span class="muted">round trip and traffic update once a minute</span>`}>
    <div class="map">
      <div class="cluster home">
        <h3><${Swatch} color=${colorOf("home")} />${state.context}</h3>
        <span class="muted">this cluster</span>
        <span>${plural(state.home.pods, "pod")}${state.tenants.length > 0 && `, and ${count(sum(state.tenants, (t) => t.pods))} of tenants`}</span>
        ${!isForbidden(state, "nodes") && html`<span>${count(state.home.readyNodes)} of ${plural(state.home.nodes, "node")} ready</span>`}
      </div>
      <div class="peers">
        <${Limited} items=${state.peers} limit=${6} render=${(peers) => peers.map((p) => html`<${Peer} key=${p.name} peer=${p} />`)} />
        ${!state.peers.length && html`
          <${Empty}>
            ${isForbidden(state, "peerings") ? "You have no permission to watch Peerings." : html`No peers yet.${state.peerCommand && html` To add one:<br /><code>${state.peerCommand}</code>`}`}
          <//>`}
      </div>
    </div>
  <//>`;

function Peer({ peer }) {
  const [tone, readiness] = { True: ["good", "Ready"], False: ["error", "Not ready"] }[peer.ready] ?? [undefined, "Unknown"];
  return html`
    <div class="peer" data-peer=${peer.name} data-ready=${peer.ready}>
      <${Link} tunnel=${peer.tunnel} ready=${peer.ready} />
      <div class="cluster">
        <h3><${Swatch} color=${colorOf(`peer/${peer.name}`)} />${peer.name}</h3>
        <span class="badges">
          <${Badge} tone=${tone}>${peer.reason || readiness}<//>
          ${peer.cordoned && html`<${Badge} tone="warning">cordoned<//>`}
          ${peer.removing && html`<${Badge} tone="warning">removing<//>`}
        </span>
        ${peer.role !== "share" && html`<span>${peer.unreachable && peer.pods > 0 ? `${plural(peer.pods, "pod")} of ours, status unknown` : `runs ${plural(peer.pods, "pod")} of ours`}</span>`}
        ${(peer.role === "share" || peer.role === "both") && html`<span>has ${plural(peer.hosted, "pod")} here</span>`}
      </div>
    </div>`;
}

function Link({ tunnel, ready }) {
  const tone = { up: "good", down: "error", starting: "warning" }[tunnel?.state];
  if (!tone) {
    const text = tunnel ? `Tunnel mode ${tunnel.state}` : ready === "Unknown" ? "" : "No tunnel";
    return html`<div class="link"><span class="muted">${text}</span><hr /><span></span></div>`;
  }
  const quality = [
    tunnel.rttMicros > 0 && `${milliseconds(tunnel.rttMicros)} round trip`,
    tunnel.state === "up" && tunnel.lossPercent > 0 && `${tunnel.lossPercent}% loss`,
    tunnel.paths > 1 && `${tunnel.pathsUp} of ${tunnel.paths} paths`,
  ];
  return html`
    <div class="link" data-tone=${tone}>
      <span><strong>Tunnel ${tunnel.state}</strong>${quality.filter(Boolean).map((text) => ` · ${text}`)}</span>
      <hr />
      <span class="muted">${bytes(tunnel.sentBytes)} sent · ${bytes(tunnel.receivedBytes)} received${tunnel.transport && ` · ${tunnel.transport}`}</span>
    </div>`;
}
