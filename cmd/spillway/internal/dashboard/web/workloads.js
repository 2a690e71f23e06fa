import { Component } from "./lib/preact.js";
import { Details } from "./details.js";
import { count } from "./format.js";
import { Bar, Card, colorOf, Empty, html, isForbidden, placeName, Swatch, Table } from "./ui.js";

const idOf = (w) => `${w.namespace}/${w.kind}/${w.name ?? ""}`;

const titleOf = (w) => w.name ?? "Pods without a controller";

const columns = [
  { title: "Workload", value: titleOf },
  { title: "Namespace", value: (w) => w.namespace },
  { title: "Ready", value: (w) => w.pods - w.ready, number: true },
  { title: "Where its pods run", value: (w) => w.home + w.unscheduled - w.pods, class: "places" },
];

export class Workloads extends Component {
  state = { filter: "", selected: null };

  render({ state }, { filter, selected }) {
    const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
    const matches = (w) => words.every((word) => `${idOf(w)} ${Object.keys(w.peers ?? {})}`.toLowerCase().includes(word));
    const rank = (w) => (w.peers ? 0 : w.ready < w.pods ? 1 : 2);
    const workloads = state.workloads.filter(matches).sort((a, b) => rank(a) - rank(b));
    const search = html`
      <input type="search" aria-label="Filter workloads" placeholder="Filter by name, namespace or peer" value=${filter}
        onInput=${(event) => this.setState({ filter: event.target.value })} />`;
    const row = (w) => Row(w, () => this.setState({ selected: w }));
    const empty = isForbidden(state, "pods") ? "You have no permission to watch pods." : words.length ? "No workload matches the filter." : state.tenants.length ? "This cluster has no pods of its own." : "There are no pods.";
    return html`
      <${Card} id="workloads" title="Workloads" aside=${search}>
        ${workloads.length ? html`<${Table} columns=${columns} items=${workloads} limit=${12} row=${row} />` : html`<${Empty}>${empty}<//>`}
        ${selected && html`
          <${Details} key=${idOf(selected)} workload=${selected} title=${titleOf(selected)} state=${state} onClose=${() => this.setState({ selected: null })} />`}
      <//>`;
  }
}

function Row(workload, open) {
  const peers = Object.entries(workload.peers ?? {}).map(([name, pods]) => [`peer/${name}`, pods]);
  const places = [["home", workload.home], ...peers, ["unscheduled", workload.unscheduled]].filter(([, pods]) => pods > 0);
  return html`
    <tr key=${idOf(workload)} data-workload=${idOf(workload)}>
      <td><button class="name" aria-haspopup="dialog" onClick=${open}>${titleOf(workload)}</button><div class="muted">${workload.kind}</div></td>
      <td>${workload.namespace}</td>
      <td class="number ${workload.ready < workload.pods ? "incomplete" : ""}">
        ${count(workload.ready)}/${count(workload.pods)}${workload.unknown > 0 && html`<div class="muted">${count(workload.unknown)} unknown</div>`}
      </td>
      <td>
        <${Bar} total=${workload.pods} parts=${places.map(([place, value]) => ({ value, color: colorOf(place) }))} />
        <div class="counts">
          ${places.map(([place, pods]) => html`<span><${Swatch} color=${colorOf(place)} />${placeName(place)} <strong>${count(pods)}</strong> </span>`)}
        </div>
      </td>
    </tr>`;
}
