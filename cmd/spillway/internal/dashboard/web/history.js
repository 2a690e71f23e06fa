import { Component } from "./lib/preact.js";
import { clock, count } from "./format.js";
import { Card, colorOf, colorProperty, html, placeName, Swatch } from "./ui.js";

const maxSamples = 4000;

// History holds the number of pods in each place since the page was opened. It has a sample for each change.
export class History {
  times = []; // in seconds
  series = new Map(); // by place; null while the data was stale
  now = 0;

  record(millis, state, stale) {
    if (state.loading) return;
    this.now = Math.max(this.now + 0.001, millis / 1000);
    const pods = new Map([["home", state.home.pods]]);
    for (const peer of state.peers) {
      if (peer.role !== "share") pods.set(`peer/${peer.name}`, peer.pods);
    }
    pods.set("unscheduled", state.home.unscheduled);
    for (const place of pods.keys()) {
      if (!this.series.has(place)) this.series.set(place, this.times.map(() => null));
    }
    const current = (place) => (stale ? null : pods.get(place) ?? null);
    if ([...this.series].every(([place, values]) => values.at(-1) === current(place))) return;
    if (stale && this.times.length) this.#append(this.now - 0.0005, (place) => this.series.get(place).at(-1)); // ends the line
    this.#append(this.now, current);
    if (this.times.length > maxSamples) this.#compact();
  }

  #append(time, valueOf) {
    this.times.push(time);
    for (const [place, values] of this.series) values.push(valueOf(place));
  }

  // compact merges pairs of samples in the older half. It keeps their maximum, so that no peak is lost.
  #compact() {
    const merge = (values, pick) => values.flatMap((v, i) => (i >= maxSamples / 2 ? [v] : i % 2 ? [] : [pick(v, values[i + 1])]));
    this.times = merge(this.times, Math.min);
    for (const [place, values] of this.series) this.series.set(place, merge(values, (a, b) => (b > a ? b : a ?? b)));
  }
}

export class HistoryChart extends Component {
  state = { hidden: [], cursor: null };
  #observer = new ResizeObserver(() => this.#plot?.setSize(this.#size()));
  #plot;
  #plotKey;
  #element;
  #setElement = (element) => { this.#element = element; };

  componentDidMount() {
    this.#observer.observe(this.#element);
    this.componentDidUpdate();
  }

  componentWillUnmount() {
    this.#observer.disconnect();
    this.#plot?.destroy();
  }

  componentDidUpdate() {
    const { history, theme } = this.props;
    const places = [...history.series.keys()].filter((place) => !this.state.hidden.includes(place));
    const data = [[...history.times, history.now], ...places.map((place) => history.series.get(place)).map((v) => [...v, v.at(-1)])];
    const key = [theme, ...places].join();
    if (key === this.#plotKey) {
      this.#plot.setData(data);
      return;
    }
    this.#plot?.destroy();
    this.#plot = new uPlot(this.#options(places), data, this.#element);
    this.#plotKey = key;
  }

  #size() {
    return { width: this.#element.clientWidth, height: this.#element.clientHeight };
  }

  #options(places) {
    const style = getComputedStyle(this.#element);
    const color = (property) => style.getPropertyValue(property).trim();
    const axis = { stroke: color("--muted"), font: `12px ${style.fontFamily}`, ticks: { show: false }, grid: { stroke: color("--grid"), width: 1 } };
    const onCursor = (plot) => {
      const { idx, left } = plot.cursor;
      const cursor = idx == null ? null : sampleAt(plot, idx, plot.posToVal(left, "x"));
      if (cursor !== this.state.cursor) this.setState({ cursor });
    };
    return {
      ...this.#size(),
      legend: { show: false },
      padding: [8, 28, 0, 0],
      cursor: { y: false, drag: { x: false }, points: { show: false } },
      hooks: { setCursor: [onCursor] },
      scales: {
        x: { range: (_, min) => [min, Math.max(this.props.history.now, min + 30)] }, // for one sample, uPlot proposes years
        y: { range: (_, __, max) => [0, Math.max(4, Math.ceil(max * 1.1))] },
      },
      axes: [
        { ...axis, size: 28, space: 100, values: (_, ticks) => ticks.map((t) => clock(t * 1000)) },
        { ...axis, size: 52, incrs: [1, 10, 100, 1e3, 1e4, 1e5].flatMap((n) => [n, 2 * n, 5 * n]) },
      ],
      series: [{}, ...places.map((place) => ({
        stroke: color(colorProperty(place)),
        fill: `${color(colorProperty(place))}18`,
        width: 2,
        dash: place === "unscheduled" ? [4, 4] : undefined,
        points: { show: false },
        paths: uPlot.paths.stepped({ align: 1 }),
      }))],
    };
  }

  #toggle(place) {
    const { hidden } = this.state;
    this.setState({ hidden: hidden.includes(place) ? hidden.filter((p) => p !== place) : [...hidden, place] });
  }

  render({ history }, { hidden, cursor }) {
    const pointed = cursor !== null && cursor < history.times.length;
    const entry = ([place, values]) => {
      const pods = values.at(pointed ? cursor : -1);
      const peak = Math.max(0, ...values);
      return html`
        <button key=${place} data-place=${place} data-pods=${pods} data-peak=${peak} aria-pressed=${String(!hidden.includes(place))}
          onClick=${() => this.#toggle(place)}>
          <${Swatch} color=${colorOf(place)} />${place === "home" ? "this cluster" : placeName(place)}
          <strong>${pods === null ? "–" : count(pods)}</strong><span class="muted">peak ${count(peak)}</span>
        </button>`;
    };
    const caption = pointed ? `at ${clock(history.times[cursor] * 1000)}` : `since ${clock((history.times[0] ?? history.now) * 1000)}`;
    return html`
      <${Card} id="history" title="Pods over time" aside=${html`<span class="muted">${caption}</span>`}>
        <div class="plot" role="img" aria-label="Chart of the pods at home and in each peer" ref=${this.#setElement}></div>
        <div class="legend">${[...history.series].map(entry)}</div>
      <//>`;
  }
}

// A sample holds until the next one, so the cursor shows the last one to its left instead of the closest.
const sampleAt = (plot, closest, time) => (plot.data[0][closest] > time ? Math.max(0, closest - 1) : closest);
