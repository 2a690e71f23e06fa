import { bytes, count, money, sum } from "./format.js";
import { Card, colorOf, Empty, html, isForbidden, Swatch, Table } from "./ui.js";

const isComplete = (rate) => rate.currency && !rate.unpriced;

const hasPrice = (rate) => isComplete(rate) || rate.unpriced?.length < Object.keys(rate.requests).length;

// add sums up rates for each currency. A missing price makes the result unknown or a lower bound, never zero.
function add(rates) {
  const byCurrency = new Map();
  for (const { currency, perHour } of rates.filter(hasPrice)) byCurrency.set(currency, (byCurrency.get(currency) ?? 0) + perHour);
  const known = [...byCurrency].map(([currency, amount]) => money(amount, currency)).join(" + ");
  if (rates.every(isComplete)) return { text: known };
  return known ? { text: known, detail: "+ unknown" } : { text: "unknown", detail: "no prices" };
}

export function totalRate(state) {
  if (state.cost.length) return add(state.cost);
  return isForbidden(state, "pods") ? { text: "unknown" } : { text: "0", detail: "nothing runs in peers" };
}

const requested = (rates, resource) => sum(rates, (r) => r.requests?.[resource] ?? 0);

const columns = [
  { title: "Namespace", value: (row) => row.rates[0].namespace },
  { title: "Peer", value: (row) => row.rates[0].peer },
  { title: "CPU", value: (row) => requested(row.rates, "cpu"), number: true },
  { title: "Memory", value: (row) => requested(row.rates, "memory"), number: true },
  { title: "GPU", value: (row) => requested(row.rates, "gpu"), number: true },
  { title: "Per hour", value: (row) => row.perHour, number: true },
];

export function Cost({ state }) {
  const groups = new Map();
  for (const rate of state.cost) {
    const id = `${rate.namespace}/${rate.peer}`;
    if (!groups.has(id)) groups.set(id, []);
    groups.get(id).push(rate);
  }
  const rows = [...groups].map(([id, rates]) => ({ id, rates, perHour: sum(rates, (r) => r.perHour) }));
  rows.sort((a, b) => b.perHour - a.perHour);
  return html`
    <${Card} id="cost" title="Cost" aside=${rows.length > 0 && html`<span class="muted">requests × price</span>`}>
      ${rows.length ? html`<${Table} columns=${columns} items=${rows} limit=${8} row=${Row} />` : html`<${Empty}>Pods that run in a peer appear here with their hourly cost.<//>`}
      ${!state.cost.every(isComplete) && html`<p class="hint">Without a price: ${[...new Set(state.cost.flatMap((r) => r.unpriced ?? []))].join(", ")}. Prices come from <code>spec.borrow.prices</code> of the Peering.</p>`}
    <//>`;
}

function Row({ id, rates }) {
  const { namespace, peer } = rates[0];
  const { text, detail } = add(rates);
  return html`
    <tr key=${id} data-cost=${id}>
      <td>${namespace}</td>
      <td><${Swatch} color=${colorOf(`peer/${peer}`)} />${peer}</td>
      <td class="number">${count(requested(rates, "cpu"))}</td>
      <td class="number">${bytes(requested(rates, "memory") * 2 ** 30)}</td>
      <td class="number">${requested(rates, "gpu") ? count(requested(rates, "gpu")) : "–"}</td>
      <td class="number"><strong>${text}</strong>${detail && text !== "unknown" && html` <span class="muted detail">${detail}</span>`}</td>
    </tr>`;
}
