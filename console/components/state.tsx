/** Status badges for nodes, tasks, services and other resources. */

import {
  Circle,
  CircleCheck,
  CircleDashed,
  CircleDot,
  CircleMinus,
  CircleOff,
  CirclePlay,
  CircleX,
  Clock,
  Info,
  type LucideIcon,
  TriangleAlert,
  Undo2,
} from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import type { NodeView } from '../../src/client/client.ts';
import { stateNotesOf } from '../../src/core/nodes/inventory/model/node-columns.ts';
import { asleepCause } from '../../src/domain/nodes/liveness.ts';
import { sanitise } from '../model/format.ts';

export type Level = 'ok' | 'warning' | 'danger' | 'off';

/** Each state has an icon as well as a colour, so that colour is never the only cue. */
const badges: Readonly<Record<string, readonly [level: Level, icon: LucideIcon]>> = {
  online: ['ok', CircleDot],
  joining: ['warning', CircleDashed],
  suspect: ['warning', TriangleAlert],
  offline: ['danger', CircleOff],
  left: ['off', Circle],
  removed: ['off', CircleX],
  running: ['ok', CirclePlay],
  assigned: ['ok', CircleDashed],
  queued: ['warning', Clock],
  pending: ['warning', Clock],
  completed: ['off', CircleCheck],
  succeeded: ['off', CircleCheck],
  cancelled: ['off', CircleMinus],
  failed: ['danger', CircleX],
  timeout: ['danger', CircleX],
  rejected: ['danger', CircleX],
  lost: ['danger', CircleX],
  returned: ['off', Undo2],
  preempted: ['off', Undo2],
  lent: ['ok', CircleDot],
  withheld: ['warning', TriangleAlert],
  firing: ['danger', TriangleAlert],
  resolved: ['off', CircleCheck],
  ok: ['ok', CircleDot],
  degraded: ['danger', TriangleAlert],
  stale: ['warning', TriangleAlert],
  late: ['warning', TriangleAlert],
  unreachable: ['warning', TriangleAlert],
  held: ['danger', TriangleAlert],
  failing: ['danger', CircleX],
  unused: ['off', Circle],
  starting: ['warning', Clock],
  updating: ['warning', Clock],
  sleeping: ['off', CircleDashed],
  stopped: ['off', Circle],
  alive: ['ok', CircleDot],
  leaving: ['warning', TriangleAlert],
  enabled: ['ok', CircleDot],
  disabled: ['off', Circle],
};

/** A node's state, and whether it is lent, untrusted, ephemeral, outbound-only, draining or not lending. */
export function NodeState({ node }: { readonly node: NodeView }) {
  const notes = stateNotesOf(node);
  const state = node.cause === asleepCause ? 'asleep' : node.state;
  return <State state={state} {...(notes.length > 0 && { note: notes.join(', ') })} />;
}

export function State({ state, note }: { readonly state: string; readonly note?: string }) {
  const [level, Icon] = badges[state] ?? ['off', Circle];
  return (
    <span class={`state ${level}`}>
      <Icon aria-hidden="true" /> {sanitise(state)}
      {note === undefined ? null : <span class="muted"> {note}</span>}
    </span>
  );
}

const levelIcons: Readonly<Record<Level, LucideIcon>> = {
  ok: CircleCheck,
  warning: TriangleAlert,
  danger: CircleX,
  off: Info,
};

/** Text with the colour and the icon of a level. */
export function Verdict({
  level,
  children,
}: {
  readonly level: Level;
  readonly children: ComponentChildren;
}) {
  const Icon = levelIcons[level];
  return (
    <span class={level}>
      <Icon aria-hidden="true" /> {children}
    </span>
  );
}

/** The state of a task. A replica does not get cancelled: its service stops it, for example to sleep. */
export function shownState(state: string, isReplica: boolean | undefined): string {
  return isReplica && state === 'cancelled' ? 'stopped' : state;
}
