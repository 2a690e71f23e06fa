import { bytes, count, plural } from "./format.js";
import { Badge, Bar, Card, Empty, html, isForbidden, Limited, Prose } from "./ui.js";

export function Migrations({ state }) {
  const empty = isForbidden(state, "migrations")
    ? "You have no permission to watch Migrations."
    : html`No Migrations. To start one: <code>spillway migrate deployment/NAME --to PEER</code>`;
  return html`
    <${Card} id="migrations" title="Migrations">
      <${Limited} items=${state.migrations} limit=${4} render=${(items) => items.map(Migration)} />
      ${!state.migrations.length && html`<${Empty}>${empty}<//>`}
    <//>`;
}

const tones = { Moving: "active", Gating: "active", Paused: "warning", RollingBack: "warning", RolledBack: "warning", Refused: "error", Completed: "good" };

const Migration = (m) => html`
  <div class="item" key="${m.namespace}/${m.name}" data-migration="${m.namespace}/${m.name}" data-phase=${m.phase}>
    <div class="item-head">
      <h3>${m.namespace} / ${m.name}</h3>
      <${Badge} tone=${tones[m.phase]}>${m.phase}<//>
      <span class="muted end">${count(m.moved)} of ${plural(m.pods, "pod")} moved to ${m.to}</span>
    </div>
    <ol class="steps" aria-label="Steps">
      ${(m.steps ?? []).map((s) => html`<li class="step" data-state=${s.state}>to ${s.percent}% <span class="muted">${s.state}</span></li>`)}
    </ol>
    ${m.message && html`<p><${Prose} text=${m.message} /></p>`}
    ${(m.gates ?? []).map(Gate)}
    ${(m.transfers ?? []).map(Transfer)}
  </div>`;

const Gate = ({ kind, check, state }) => html`
  <div class="gate">
    <span class="muted">${kind} gate</span>
    <span>${check} ${state && html`<${Badge} tone=${{ checking: "active", passed: "good", failed: "error" }[state]}>${state}<//>`}</span>
  </div>`;

const Transfer = ({ name, pvcs, phase, copiedBytes, totalBytes, message }) => html`
  <div class="transfer">
    <span class="muted">Volume</span>
    <div>
      <div class="item-head">
        <span>${pvcs?.join(", ") || name}</span><${Badge}>${phase}<//>
        <span class="end">${bytes(copiedBytes)}${totalBytes > 0 && ` of ${bytes(totalBytes)}`} copied</span>
      </div>
      ${totalBytes > 0 && html`<${Bar} parts=${[{ kind: "used", value: copiedBytes }]} total=${totalBytes} />`}
      ${message && html`<p class="muted">${message}</p>`}
    </div>
  </div>`;
