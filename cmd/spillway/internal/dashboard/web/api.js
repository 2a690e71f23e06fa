// The client of the server in the parent directory. state.go defines the documents.

// The server sends an event at least every two seconds.
const silenceTimeout = 7000;

const emptyLists = { forbidden: [], problems: [], peers: [], pools: [], workloads: [], migrations: [], services: [], cost: [], tenants: [], policies: [], handovers: [] };

// Connection follows the state. It calls onChange for each new state and once a second, so that silence is noticed.
export class Connection {
  state = { ...emptyLists, loading: true };
  #lastEvent = Date.now();
  #failed = false;

  constructor(onChange) {
    const events = new EventSource("api/events");
    const received = () => {
      this.#lastEvent = Date.now();
      this.#failed = false;
    };
    events.addEventListener("ping", received);
    events.addEventListener("state", (event) => {
      received();
      this.state = { ...emptyLists, ...JSON.parse(event.data) };
      onChange();
    });
    events.addEventListener("error", () => {
      this.#failed = true;
      onChange();
    });
    setInterval(onChange, 1000);
  }

  // stale is {since, reason} if the state may be out of date.
  get stale() {
    if (!this.#failed && Date.now() - this.#lastEvent < silenceTimeout) return this.state.stale;
    return {
      since: this.state.stale?.since ?? this.#lastEvent,
      reason: "The `spillway dashboard` command does not answer. If it has ended, run it again and open the new URL.",
    };
  }
}

// get resolves to {value} or {error}.
export async function get(path, query, signal) {
  try {
    const response = await fetch(`api/${path}?${new URLSearchParams(query)}`, { signal });
    return response.ok ? { value: await response.json() } : { error: await response.text() };
  } catch {
    return { error: "The `spillway dashboard` command does not answer." };
  }
}
