import { count, sum } from "./format.js";
import { Card, Empty, html, isForbidden, Table } from "./ui.js";

const columns = [
  { title: "Service", value: (s) => s.name },
  { title: "Export", value: (s) => s.exported ?? "imported" },
  { title: "Ready endpoints", value: (s) => sum(Object.values(s.endpoints ?? {}), (n) => n) },
];

export function Services({ state }) {
  const row = (service) => Row(service, isForbidden(state, "endpointslices") ? "unknown" : "none");
  const empty = isForbidden(state, "serviceexports")
    ? "You have no permission to watch ServiceExports."
    : html`No Service is exported or imported. To export one: <code>spillway export NAME</code>`;
  return html`
    <${Card} id="services" title="Exported Services">
      ${state.services.length ? html`<${Table} columns=${columns} items=${state.services} limit=${8} row=${row} />` : html`<${Empty}>${empty}<//>`}
    <//>`;
}

const Row = ({ namespace, name, exported, ips = [], endpoints = {}, problems = [] }, noEndpoints) => html`
  <tr key="${namespace}/${name}" data-service="${namespace}/${name}">
    <td><strong>${name}</strong><div class="muted">${[namespace, ...ips].join(" · ")}</div></td>
    <td>${exported ?? html`<span class="muted">imported</span>`}${problems.map((text) => html`<div class="failure">${text}</div>`)}</td>
    <td>${Object.entries(endpoints).map(([cluster, n]) => `${count(n)} ${cluster === "here" ? "" : "in "}${cluster}`).join(", ") || noEndpoints}</td>
  </tr>`;
