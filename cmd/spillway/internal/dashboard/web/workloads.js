import { Component } from "./lib/preact.js";
import { Details } from "./details.js";
import { count } from "./format.js";
import { Bar, Card, colorOf, Empty, html, isForbidden, Limited, placeName, Swatch } from "./ui.js";

const idOf = (w) => `${w.namespace}/${w.kind}/${w.name ?? ""}`;

const titleOf = (w) => w.name ?? "Pods without a controller";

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
    const table = (items) => html`
      <table>
        <thead><tr><th>Workload</th><th>Namespace</th><th class="number">Ready</th><th class="places">Where its pods run</th></tr></thead>
        <tbody>${items.map((w) => Row(w, () => this.setState({ selected: w })))}</tbody>
      </table>`;
    const empty = isForbidden(state, "pods") ? "You have no permission to watch pods." : words.length ? "No workload matches the filter." : "There are no pods.";
    return html`
      <${Card} id="workloads" title="Workloads" aside=${search}>
        ${workloads.length ? html`<${Limited} items=${workloads} limit=${12} render=${table} />` : html`<${Empty}>${empty}<//>`}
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
      <td class="number ${workload.ready < workload.pods ? "incomplete" : ""}">${count(workload.ready)}/${count(workload.pods)}</td>
      <td>
        <${Bar} total=${workload.pods} parts=${places.map(([place, value]) => ({ value, color: colorOf(place) }))} />
        <div class="counts">
          ${places.map(([place, pods]) => html`<span><${Swatch} color=${colorOf(place)} />${placeName(place)} <strong>${count(pods)}</strong> </span>`)}
        </div>
      </td>
    </tr>`;
}
