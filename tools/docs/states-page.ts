import { joinRequestTransitions } from '../../src/cluster/enrolment/model/join-messages.ts';
import { nodeTransitions } from '../../src/cluster/nodes/model/liveness.ts';
import { caTransitions } from '../../src/cluster/pki/model/ca-rotation.ts';
import { alertTransitions } from '../../src/observability/alerts/model/alert.ts';
import { attemptTransitions, taskTransitions } from '../../src/tasks/model/states.ts';
import { generatedFrom } from './generated-from.ts';

type Transitions = Readonly<Record<string, Readonly<Record<string, string>>>>;

/** To document a machine, add its transition table here. */
const machines: readonly { title: string; about: string; source: string; table: Transitions }[] = [
  {
    title: 'Tasks',
    about: 'Work that runs to completion. Between attempts a task is `queued` or `pending` again.',
    source: 'src/tasks/model/states.ts',
    table: taskTransitions,
  },
  {
    title: 'Attempts',
    about: 'One placement of a task on one node. Its number is the fencing epoch.',
    source: 'src/tasks/model/states.ts',
    table: attemptTransitions,
  },
  {
    title: 'Nodes',
    about: 'How it stands with a machine, as the controller weighs its link, gossip and beacon.',
    source: 'src/cluster/nodes/model/liveness.ts',
    table: nodeTransitions,
  },
  {
    title: 'Alerts',
    about: 'What is told to people. One that is `pending` nobody is told of.',
    source: 'src/observability/alerts/model/alert.ts',
    table: alertTransitions,
  },
  {
    title: 'Join requests',
    about: 'A machine that asks to become a node, until a person says yes or no.',
    source: 'src/cluster/enrolment/model/join-messages.ts',
    table: joinRequestTransitions,
  },
  {
    title: 'The CA',
    about:
      'One signs at any moment. `settled`: it alone is trusted; otherwise those before it, too.',
    source: 'src/cluster/pki/model/ca-rotation.ts',
    table: caTransitions,
  },
];

/** docs/reference/states.md: a diagram and a table of every state machine. */
export function statesPage(): string {
  const sources = new Set(machines.map(({ source }) => source));
  return [
    generatedFrom(...sources),
    '',
    '# States',
    '',
    'Every legal step is listed here; there are no others. A state with no way out never changes.',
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
    '| from | to | when |',
    '|---|---|---|',
    ...steps(table).map(([from, to, why]) => `| ${from} | ${to} | ${why} |`),
  ];
}
