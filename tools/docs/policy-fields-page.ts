/** Generates docs/reference/policy-fields.md from the field tables of the policy feature. */
import {
  type NodeFieldSource,
  nodeFields,
  taskFields,
  userFields,
} from '../../src/core/policy/model/fields.ts';
import { generatedFrom } from './generated-from.ts';

const sources: Readonly<Record<NodeFieldSource, string>> = {
  admin: 'cluster records',
  profile: 'reported by the node',
  metrics: 'reported by the node; changes',
  ping: 'observed; changes',
  outcomes: 'observed; changes',
  scheduler: 'observed; changes',
};

type Described = { readonly type: string; readonly description: string };
const row = (name: string, { type, description }: Described) =>
  `| \`${name}\` | ${type} | ${description} |`;

function table(variable: string, fields: Readonly<Record<string, Described>>): readonly string[] {
  const rows = Object.entries(fields).map(([name, one]) => row(`${variable}.${name}`, one));
  return [`## ${variable}`, '', '| Field | Type | Description |', '|---|---|---|', ...rows, ''];
}

export function policyFieldsPage(): string {
  return [
    generatedFrom('src/core/policy/model/fields.ts'),
    '',
    '# Policy fields',
    '',
    'This page lists the fields that the rules of a [policy](../guides/policies.md) can read.',
    '',
    ...table('task', taskFields),
    ...table('user', userFields),
    '## node',
    '',
    'If work fails a rule only because of a value that can change, such as latency, the work waits and is not rejected. The controller pings',
    'each node every 30 seconds, or every 5 seconds while a rule reads latency, jitter or loss. Observations are reset',
    'when the controller restarts.',
    '',
    '| Field | Type | Description | Source |',
    '|---|---|---|---|',
    ...Object.entries(nodeFields).map(
      ([name, one]) => `${row(`node.${name}`, one)} ${sources[one.source]} |`,
    ),
    '',
  ].join('\n');
}
