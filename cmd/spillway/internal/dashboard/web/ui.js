// Building blocks that the sections share. Preact renders every interpolated value as text.
import { Component, h } from "./lib/preact.js";
import htm from "./lib/htm.js";
import { count } from "./format.js";

export const html = htm.bind(h);

export const Card = ({ id, title, aside, children }) => html`
  <section id=${id} class="card" aria-labelledby="${id}-title">
    <div class="card-head"><h2 id="${id}-title">${title}</h2>${aside}</div>
    ${children}
  </section>`;

// tone is good, warning, error, active or undefined.
export const Badge = ({ tone, children }) => html`<span class="badge" data-tone=${tone}>${children}</span>`;

export const Empty = ({ children }) => html`<p class="empty">${children}</p>`;

export const Swatch = ({ color }) => html`<span class="swatch" style=${{ background: color }}></span>`;

// Bar draws parts, each {value, kind or color}, as fractions of total. The text beside it must give the same numbers.
export const Bar = ({ parts, total }) => html`
  <div class="bar" aria-hidden="true">
    ${parts.filter((p) => p.value > 0).map((p) => html`
      <span class=${p.kind} style=${{ width: `${(100 * p.value) / Math.max(total, p.value)}%`, background: p.color }}></span>`)}
  </div>`;

// Prose shows the parts of text that are in backticks as code.
export const Prose = ({ text }) => text.split(/`([^`]+)`/).map((part, i) => (i % 2 ? html`<code>${part}</code>` : part));

// Limited passes the first items to render, and adds a button for more. It keeps the DOM small in a large cluster.
export class Limited extends Component {
  state = { extra: 0 };

  render({ items, limit, render }, { extra }) {
    const hidden = items.length - limit - extra;
    const step = Math.min(hidden, 100);
    return html`
      ${render(items.slice(0, limit + extra))}
      ${hidden > 0 && html`
        <button class="more" onClick=${() => this.setState({ extra: extra + 100 })}>
          Show ${step} more${hidden > step && ` of ${count(hidden)}`}
        </button>`}`;
  }
}

// Table shows items in sortable columns, each {title, value, number, class}. Until the user sorts, it keeps their order.
export class Table extends Component {
  state = { by: null, descending: false };

  render({ columns, items, limit, row }, { by, descending }) {
    const value = columns.find((c) => c.title === by)?.value;
    const compare = (a, b) => (typeof a === "number" ? a - b : a.localeCompare(b, "en", { numeric: true }));
    const sorted = value ? [...items].sort((a, b) => (descending ? -1 : 1) * compare(value(a), value(b))) : items;
    const heading = (c) => html`
      <th class=${c.number ? "number" : c.class} aria-sort=${c.title === by ? (descending ? "descending" : "ascending") : undefined}>
        <button onClick=${() => this.setState({ by: c.title, descending: c.title === by ? !descending : Boolean(c.number) })}>${c.title}</button>
      </th>`;
    const table = (shown) => html`<table><thead><tr>${columns.map(heading)}</tr></thead><tbody>${shown.map(row)}</tbody></table>`;
    return html`<${Limited} items=${sorted} limit=${limit} render=${table} />`;
  }
}

// A place is "home", "unscheduled" or "peer/NAME". A peer keeps its color while the page is open.
const peerColors = new Map();

export function colorProperty(place) {
  if (!place.startsWith("peer/")) return `--${place}`;
  if (!peerColors.has(place)) peerColors.set(place, `--peer-${peerColors.size % 6}`);
  return peerColors.get(place);
}

export const colorOf = (place) => `var(${colorProperty(place)})`;

export const placeName = (place) => place.replace(/^peer\//, "");

export const isForbidden = (state, resource) => state.forbidden.includes(resource);
