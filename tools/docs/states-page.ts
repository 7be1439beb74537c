/** Generator of the state machine reference. */

import { caTransitions } from '../../src/domain/cluster/ca-rotation.ts';
import { joinRequestTransitions } from '../../src/domain/cluster/join-messages.ts';
import { nodeTransitions } from '../../src/domain/nodes/liveness.ts';
import { attemptTransitions, taskTransitions } from '../../src/domain/tasks/states.ts';
import { alertTransitions } from '../../src/observability/alerts/model/alert.ts';
import { generatedFrom } from './generated-from.ts';

type Transitions = Readonly<Record<string, Readonly<Record<string, string>>>>;

/** To document a state machine, add its transition table here. */
const machines: readonly { title: string; about: string; source: string; table: Transitions }[] = [
  {
    title: 'Tasks',
    about:
      'A task is work that runs to completion. Between attempts it is `queued` or `pending` again.',
    source: 'src/domain/tasks/states.ts',
    table: taskTransitions,
  },
  {
    title: 'Attempts',
    about: 'An attempt is one placement of a task on a node. Its number is the fencing epoch.',
    source: 'src/domain/tasks/states.ts',
    table: attemptTransitions,
  },
  {
    title: 'Nodes',
    about:
      'The controller derives the liveness of a node from its control link, gossip and beacons.',
    source: 'src/domain/nodes/liveness.ts',
    table: nodeTransitions,
  },
  {
    title: 'Alerts',
    about: 'An alert notifies people of a problem. A `pending` alert sends no notification.',
    source: 'src/observability/alerts/model/alert.ts',
    table: alertTransitions,
  },
  {
    title: 'Join requests',
    about:
      'A request from a machine to join the cluster. It waits for a person to approve or deny it.',
    source: 'src/domain/cluster/join-messages.ts',
    table: joinRequestTransitions,
  },
  {
    title: 'CA rotation',
    about:
      'Exactly one CA signs at a time. In `settled`, only that CA is trusted; in other states, previous CAs are trusted too.',
    source: 'src/domain/cluster/ca-rotation.ts',
    table: caTransitions,
  },
];

/** Generates docs/reference/states.md, with a diagram and a table for each state machine. */
export function statesPage(): string {
  const sources = new Set(machines.map(({ source }) => source));
  return [
    generatedFrom(...sources),
    '',
    '# States',
    '',
    'This page lists every valid state transition. A state without outgoing transitions is final.',
    ...machines.flatMap(({ title, about, table }) => [
      '',
      `## ${title}`,
      '',
      about,
      '',
      ...diagram(table),
      '',
      ...transitions(table),
    ]),
    '',
  ].join('\n');
}

function steps(table: Transitions): readonly (readonly [from: string, to: string, why: string])[] {
  return Object.entries(table).flatMap(([from, next]) =>
    Object.entries(next).map(([to, why]) => [from, to, why] as const),
  );
}

function diagram(table: Transitions): readonly string[] {
  const [first = ''] = Object.keys(table);
  const last = Object.keys(table).filter((state) => Object.keys(table[state] ?? {}).length === 0);
  return [
    '```mermaid',
    'stateDiagram-v2',
    `  [*] --> ${first}`,
    ...steps(table).map(([from, to]) => `  ${from} --> ${to}`),
    ...last.map((state) => `  ${state} --> [*]`),
    '```',
  ];
}

function transitions(table: Transitions): readonly string[] {
  return [
    '| From | To | When |',
    '|---|---|---|',
    ...steps(table).map(([from, to, why]) => `| ${from} | ${to} | ${why} |`),
  ];
}
