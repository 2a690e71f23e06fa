import { Component } from "./lib/preact.js";
import { get } from "./api.js";
import { plural } from "./format.js";
import { Badge, colorOf, Empty, html, Prose, Swatch } from "./ui.js";

const pageSize = 50;
const maxPods = 1000;

// Details is a dialog with the pods of one workload, and the explanation of the selected pod.
export class Details extends Component {
  state = { filter: "", limit: pageSize, list: {}, selected: null };
  #dialog;
  #setDialog = (element) => { this.#dialog = element; };
  #loading = false;
  #outdated = false;

  componentDidMount() {
    this.#dialog.showModal();
    this.#load();
  }

  componentDidUpdate(props, { filter, limit }) {
    if (props.state !== this.props.state || filter !== this.state.filter || limit !== this.state.limit) this.#load();
  }

  // load has one request in flight, and repeats it if its input changed meanwhile.
  async #load() {
    this.#outdated = true;
    if (this.#loading) return;
    this.#loading = true;
    while (this.#outdated) {
      this.#outdated = false;
      const { namespace, kind, name = "" } = this.props.workload;
      const list = await get("pods", { namespace, kind, name, filter: this.state.filter.trim(), limit: this.state.limit });
      this.setState(({ selected }) => ({ list, selected: selected ?? list.value?.pods?.[0]?.name }));
    }
    this.#loading = false;
  }

  render({ workload, title, onClose }, { filter, limit, list, selected }) {
    const pods = list.value?.pods ?? [];
    const hidden = (list.value?.total ?? 0) - pods.length;
    const current = pods.find((pod) => pod.name === selected);
    return html`
      <dialog id="details" ref=${this.#setDialog} aria-labelledby="details-title" closedby="any" onClose=${onClose}>
        <div class="card-head">
          <h2 id="details-title">${title} <span class="muted">${workload.kind} in ${workload.namespace}</span></h2>
          <button onClick=${() => this.#dialog.close()}>Close</button>
        </div>
        <div class="panes">
          <div class="pods">
            <input type="search" autofocus aria-label="Filter pods" placeholder="Filter pods by name" value=${filter}
              onInput=${(event) => this.setState({ filter: event.target.value })} />
            ${list.error && html`<p class="failure"><${Prose} text=${list.error} /></p>`}
            ${list.value && !pods.length && html`<${Empty}>No pods.<//>`}
            ${pods.map((pod) => Pod(pod, pod === current, () => this.setState({ selected: pod.name })))}
            ${hidden > 0 && (limit < maxPods
              ? html`<button class="more" onClick=${() => this.setState({ limit: limit + pageSize })}>Show more of ${plural(hidden, "other pod")}</button>`
              : html`<p class="hint">Use the filter to find the ${plural(hidden, "other pod")}.</p>`)}
          </div>
          ${selected && html`<${Explanation} key=${selected} namespace=${workload.namespace} name=${selected} version=${JSON.stringify(current)} />`}
        </div>
      </dialog>`;
  }
}

const Pod = (pod, selected, select) => html`
  <button key=${pod.name} data-pod=${pod.name} aria-current=${String(selected)} onClick=${select}>
    <span>${pod.name}</span>
    <span class="item-head muted">
      <span><${Swatch} color=${colorOf(pod.peer ? `peer/${pod.peer}` : pod.node ? "home" : "unscheduled")} />${pod.peer ?? pod.node ?? "unscheduled"}</span>
      <${Badge} tone=${pod.ready ? "good" : "warning"}>${pod.status}${!pod.ready && pod.status === "Running" && ", not ready"}<//>
    </span>
  </button>`;

// Explanation runs `spillway explain` for a pod, and again when version changes. That reads from the API server, so it
// does not follow every change of the state.
class Explanation extends Component {
  state = {};
  #request;

  componentDidMount() {
    this.#load();
  }

  componentDidUpdate({ version }) {
    if (version !== this.props.version) this.#load();
  }

  componentWillUnmount() {
    this.#request.abort();
  }

  async #load() {
    this.#request?.abort();
    const { signal } = (this.#request = new AbortController());
    const result = await get("explain", { namespace: this.props.namespace, name: this.props.name }, signal);
    if (!signal.aborted) this.setState({ result });
  }

  render({ name }, { result }) {
    const { value, error } = result ?? {};
    return html`
      <div id="explanation" tabindex="0" role="region" aria-label="Explanation of ${name}" aria-busy=${String(!result)}>
        ${!result && html`<${Empty}>Reading ${name}…<//>`}
        ${error && html`<p class="failure"><${Prose} text=${error} /></p>`}
        ${value && html`
          <p class="verdict" data-tone=${value.ok ? "good" : "warning"} aria-live="polite">${value.verdict}</p>
          ${(value.next ?? []).map((text) => html`<p class="action"><${Prose} text=${text} /></p>`)}
          <pre>${value.details.trim()}</pre>
          <p class="hint"><code>${value.command}</code></p>`}
        ${result && html`<button onClick=${() => this.#load()}>Refresh</button>`}
      </div>`;
  }
}
