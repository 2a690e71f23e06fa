import { bytes, count } from "./format.js";
import { Card, colorOf, Empty, html, Swatch, Table } from "./ui.js";

const columns = [
  { title: "Tenant", value: (t) => t.tenant },
  { title: "Namespace", value: (t) => t.namespace },
  { title: "Ready", value: (t) => t.pods - t.ready, number: true },
  { title: "CPU", value: (t) => t.cpu, number: true },
  { title: "Memory", value: (t) => t.memory, number: true },
];

export const isProvider = (state) => state.tenants.length > 0 || state.peers.some((p) => p.role === "share" || p.role === "both");

export const Tenants = ({ state }) => isProvider(state) && html`
  <${Card} id="tenants" title="Pods of tenants" aside=${state.tenants.length > 0 && html`<span class="muted">requests</span>`}>
    ${state.tenants.length ? html`<${Table} columns=${columns} items=${state.tenants} limit=${8} row=${Row} />` : html`<${Empty}>No tenant runs pods here.<//>`}
  <//>`;

const Row = (t) => html`
  <tr key=${t.namespace} data-tenant=${t.tenant}>
    <td><${Swatch} color=${colorOf(`peer/${t.tenant}`)} />${t.tenant}</td>
    <td>${t.origin ?? t.namespace}${t.origin && html`<div class="muted">${t.namespace}</div>`}</td>
    <td class="number ${t.ready < t.pods ? "incomplete" : ""}">${count(t.ready)}/${count(t.pods)}</td>
    <td class="number">${count(t.cpu)}</td>
    <td class="number">${bytes(t.memory)}</td>
  </tr>`;
