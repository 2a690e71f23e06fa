import { count } from "./format.js";
import { Card, Empty, html, isForbidden, Limited } from "./ui.js";

export function Services({ state }) {
  const table = (items) => html`
    <table>
      <thead><tr><th>Service</th><th>Export</th><th>Ready endpoints</th></tr></thead>
      <tbody>${items.map((service) => Row(service, isForbidden(state, "endpointslices") ? "unknown" : "none"))}</tbody>
    </table>`;
  const empty = isForbidden(state, "serviceexports")
    ? "You have no permission to watch ServiceExports."
    : html`No Service is exported or imported. To export one: <code>spillway export NAME</code>`;
  return html`
    <${Card} id="services" title="Exported Services">
      ${state.services.length ? html`<${Limited} items=${state.services} limit=${8} render=${table} />` : html`<${Empty}>${empty}<//>`}
    <//>`;
}

const Row = ({ namespace, name, exported, ips = [], endpoints = {}, problems = [] }, noEndpoints) => html`
  <tr key="${namespace}/${name}" data-service="${namespace}/${name}">
    <td><strong>${name}</strong><div class="muted">${[namespace, ...ips].join(" · ")}</div></td>
    <td>${exported ?? html`<span class="muted">imported</span>`}${problems.map((text) => html`<div class="failure">${text}</div>`)}</td>
    <td>${Object.entries(endpoints).map(([cluster, n]) => `${count(n)} ${cluster === "here" ? "" : "in "}${cluster}`).join(", ") || noEndpoints}</td>
  </tr>`;
