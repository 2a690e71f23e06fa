import { plural } from "./format.js";
import { Badge, html, Limited, Prose } from "./ui.js";

export function Problems({ state: { problems, forbidden }, stale }) {
  if (!problems.length) {
    const text = stale ? "There were no problems when the data was last current" : forbidden.length ? "No problems in what you may see" : "No problems";
    return html`<section id="problems" aria-label="Problems"><p class="healthy" data-tone=${!stale && "good"}>${text}</p></section>`;
  }
  return html`
    <section id="problems" class="card" aria-labelledby="problems-title">
      <div class="card-head"><h2 id="problems-title" aria-live="polite">${plural(problems.length, "problem")}</h2></div>
      <${Limited} items=${problems} limit=${6} render=${(items) => html`<ul>${items.map(Problem)}</ul>`} />
    </section>`;
}

const Problem = ({ severity, subject, message, action }) => html`
  <li class="problem" data-severity=${severity}>
    <${Badge} tone=${severity}>${severity}<//>
    <div>
      <p><strong>${subject}</strong> <${Prose} text=${message} /></p>
      ${action && html`<p class="action"><${Prose} text=${action} /></p>`}
    </div>
  </li>`;
