import { Component, render } from "./lib/preact.js";
import { Connection } from "./api.js";
import { Cost, totalRate } from "./cost.js";
import { age, capitalize, clock, count, plural, sum } from "./format.js";
import { History, HistoryChart } from "./history.js";
import { ClusterMap } from "./map.js";
import { Migrations } from "./migrations.js";
import { Handovers, Policies } from "./policies.js";
import { Pools } from "./pools.js";
import { Problems } from "./problems.js";
import { Services } from "./services.js";
import { isProvider, Tenants } from "./tenants.js";
import { html, isForbidden, Prose } from "./ui.js";
import { Workloads } from "./workloads.js";

const history = new History();
const prefersDark = matchMedia("(prefers-color-scheme: dark)");
let chosenTheme;
let frame;

const connection = new Connection(() => {
  history.record(Date.now(), connection.state, connection.stale);
  scheduleRender();
});
prefersDark.addEventListener("change", scheduleRender);
scheduleRender();

// A hidden tab gets no animation frames: it records the history, and renders nothing.
function scheduleRender() {
  cancelAnimationFrame(frame);
  frame = requestAnimationFrame(() => {
    const { state, stale } = connection;
    const theme = chosenTheme ?? (prefersDark.matches ? "dark" : "light");
    document.documentElement.dataset.theme = theme;
    document.title = [stale && "Stale", state.context, "Spillway"].filter(Boolean).join(" · ");
    render(html`<${Page} state=${state} stale=${stale} theme=${theme} />`, document.getElementById("app"));
  });
}

function setTheme(theme) {
  chosenTheme = theme;
  scheduleRender();
}

const Page = ({ state, stale, theme }) => html`
  <div class="top">
    <${Header} state=${state} stale=${stale} theme=${theme} />
    ${stale && html`
      <div id="stale">
        <span role="alert"><strong>${state.loading ? "No data." : "This data is stale."}</strong> <${Prose} text=${capitalize(stale.reason)} /></span>
        ${!state.loading && html`<span class="since">Last current at ${clock(stale.since)}, ${age(Date.now() - new Date(stale.since))} ago</span>`}
      </div>`}
  </div>
  <main class=${stale && "stale"}>
    ${state.loading ? !stale && html`<p class="empty">Reading the cluster…</p>` : html`
      <${Section} of=${Scope} state=${state} />
      <${Section} of=${Problems} state=${state} stale=${Boolean(stale)} />
      <${Section} of=${Totals} state=${state} />
      <div class="columns">
        <${Section} of=${ClusterMap} state=${state} />
        <${HistoryChart} history=${history} theme=${theme} />
      </div>
      <div class="columns">
        <div class="stack">
          <${Section} of=${Pools} state=${state} />
          <${Section} of=${Policies} state=${state} />
          <${Section} of=${Cost} state=${state} />
          <${Section} of=${Services} state=${state} />
        </div>
        <div class="stack">
          <${Section} of=${Tenants} state=${state} />
          <${Section} of=${Migrations} state=${state} />
          <${Section} of=${Handovers} state=${state} />
          <${Section} of=${Workloads} state=${state} />
        </div>
      </div>`}
  </main>`;

// Section renders its component only when the state has changed, and not on each tick of the clock.
class Section extends Component {
  shouldComponentUpdate({ state, stale }) {
    return state !== this.props.state || stale !== this.props.stale;
  }

  render({ of, state, stale }) {
    return html`<${of} state=${state} stale=${stale} />`;
  }
}

function Header({ state, stale, theme }) {
  const freshness = stale ? "stale" : state.loading ? "loading" : "live";
  const other = theme === "dark" ? "light" : "dark";
  return html`
    <header>
      <h1><img src="logo.svg" alt="" />Spillway</h1>
      <span class="context">${state.context}</span>
      <span class="muted">${state.version}</span>
      <span id="freshness" data-state=${freshness}>${freshness}</span>
      <button id="theme" onClick=${() => setTheme(other)}>Use ${other} theme</button>
    </header>`;
}

function Scope({ state: { namespaces, forbidden } }) {
  if (!namespaces && !forbidden.length) return null;
  const more = namespaces?.length > 10 ? ` and ${namespaces.length - 10} more` : "";
  // These three are watched only for Spillway's own objects.
  const hidden = new Set(forbidden.map((r) => (["deployments", "leases", "namespaces"].includes(r) ? "Spillway's installation" : r)));
  return html`
    <p id="scope">
      ${namespaces && `Showing only these namespaces: ${namespaces.slice(0, 10).join(", ") || "none"}${more}. `}
      ${forbidden.length > 0 && `You have no permission to watch: ${[...hidden].join(", ")}.`}
    </p>`;
}

function Totals({ state }) {
  const used = state.peers.filter((p) => p.pods > 0);
  const unknown = sum(used, (p) => (p.unreachable ? p.pods : 0));
  const rate = totalRate(state);
  const pods = (n) => (isForbidden(state, "pods") ? "unknown" : count(n));
  const total = (label, value, detail, id) => html`
    <div class="card"><dt>${label}</dt><dd><strong id=${id}>${value}</strong><span class="muted">${detail}</span></dd></div>`;
  return html`
    <dl class="totals">
      ${total("Pods at home", pods(state.home.pods))}
      ${total("Pods in peers", pods(sum(used, (p) => p.pods)), unknown > 0 ? `${count(unknown)} unknown` : used.length > 0 && `in ${plural(used.length, "peer")}`)}
      ${isProvider(state) && total("Pods of tenants", pods(sum(state.tenants, (t) => t.pods)), undefined, "hosted")}
      ${total("Unscheduled pods", pods(state.home.unscheduled))}
      ${total("Cost per hour", rate.text, rate.detail, "rate")}
    </dl>`;
}
