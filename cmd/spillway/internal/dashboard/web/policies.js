import { count } from "./format.js";
import { Card, Empty, html, isForbidden, Table } from "./ui.js";

const columns = [
  { title: "Policy", value: (p) => p.name },
  { title: "Namespace", value: (p) => p.namespace },
  { title: "When", value: (p) => p.when },
  { title: "Pods in peers", value: (p) => p.remotePods, number: true },
];

export function Policies({ state }) {
  const empty = isForbidden(state, "offloadpolicies")
    ? "You have no permission to watch OffloadPolicies."
    : html`There is no OffloadPolicy. To create one: <code>spillway offload NAMESPACE</code>`;
  return html`
    <${Card} id="policies" title="OffloadPolicies">
      ${state.policies.length ? html`<${Table} columns=${columns} items=${state.policies} limit=${6} row=${Row} />` : html`<${Empty}>${empty}<//>`}
    <//>`;
}

const Row = (p) => html`
  <tr key="${p.namespace}/${p.name}" data-policy="${p.namespace}/${p.name}">
    <td><strong>${p.name}</strong><div class=${p.ready === "False" ? "failure" : "muted"}>${p.message}</div></td>
    <td>${p.namespace}</td>
    <td>${p.when}</td>
    <td class="number">${count(p.remotePods)}</td>
  </tr>`;

export const Handovers = ({ state }) => state.handovers.length > 0 && html`
  <${Card} id="handovers" title="Handovers" aside=${html`<span class="muted">updates once a minute</span>`}>
    ${state.handovers.map((text) => html`<p class="item">${text}</p>`)}
  <//>`;
