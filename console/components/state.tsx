/** Status badges for nodes, tasks, services and other resources. */
import type { NodeView } from '../../src/client/client.ts';
import { asleepCause } from '../../src/cluster/nodes/model/liveness.ts';
import { sanitise } from '../model/format.ts';

export type Level = 'ok' | 'warning' | 'danger' | 'off';

/** Each state has a symbol as well as a colour, so that colour is never the only cue. */
const badges: Readonly<Record<string, readonly [level: Level, sign: string]>> = {
  online: ['ok', '●'],
  joining: ['warning', '◌'],
  suspect: ['warning', '▲'],
  offline: ['danger', '■'],
  left: ['off', '○'],
  removed: ['off', '×'],
  running: ['ok', '▶'],
  assigned: ['ok', '▷'],
  queued: ['warning', '…'],
  pending: ['warning', '…'],
  completed: ['off', '✓'],
  cancelled: ['off', '–'],
  failed: ['danger', '✗'],
  timeout: ['danger', '✗'],
  rejected: ['danger', '✗'],
  lost: ['danger', '✗'],
  returned: ['off', '↩'],
  preempted: ['off', '↩'],
  lent: ['ok', '●'],
  withheld: ['warning', '▲'],
  firing: ['danger', '▲'],
  resolved: ['off', '✓'],
  ok: ['ok', '●'],
  stale: ['warning', '▲'],
  failing: ['danger', '✗'],
  unused: ['off', '○'],
  starting: ['warning', '…'],
  updating: ['warning', '…'],
  sleeping: ['off', '◌'],
  stopped: ['off', '○'],
  alive: ['ok', '●'],
  leaving: ['warning', '▲'],
  enabled: ['ok', '●'],
  disabled: ['off', '○'],
};

/** A node's state, with a note if it is untrusted, outbound-only, draining or not lending. */
export function NodeState({ node }: { readonly node: NodeView }) {
  const isNotLending = node.state === 'online' && node.lending?.is_open === false;
  const notes = [
    !node.trusted && 'untrusted',
    node.outbound_only && 'outbound-only',
    node.draining && 'draining',
    isNotLending && 'not lending',
  ].filter(Boolean);
  const state = node.cause === asleepCause ? 'asleep' : node.state;
  return <State state={state} {...(notes.length > 0 && { note: notes.join(', ') })} />;
}

export function State({ state, note }: { readonly state: string; readonly note?: string }) {
  const [level, symbol] = badges[state] ?? ['off', '○'];
  return (
    <span class={`state ${level}`}>
      <span aria-hidden="true">{symbol}</span> {sanitise(state)}
      {note === undefined ? null : <span class="muted"> {note}</span>}
    </span>
  );
}
