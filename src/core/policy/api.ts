/** API schemas and endpoints for policies. */

import { Count, nullable, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { policyRuleKinds, policyRuleModes } from '../scheduler/placement/task-policy.ts';
import { policyLimits } from './limits.ts';
import { effects } from './model/replay.ts';

const Rule = Type.Object({
  name: Type.String(),
  kind: Type.Enum([...policyRuleKinds]),
  mode: Type.Enum([...policyRuleModes]),
  message: Type.String(),
  expression: Type.String({ description: 'CEL' }),
  warnings: Type.Integer({
    minimum: 0,
    description:
      'attempts that violated this `warn` rule since the policy was applied or the controller started',
  }),
  last_warned_task_id: nullable(Type.String()),
});

export const Policy = namedObject('Policy', {
  name: Type.String(),
  format: Type.Enum(['toml', 'hypercore']),
  rules: Type.Array(Rule),
  source: Type.String({ description: 'the file as it was applied' }),
  notes: Texts,
  applied_by: Type.String(),
  applied_at: Time,
});
export type PolicyView = Wire<typeof Policy>;

export const PolicyTest = namedObject('PolicyTest', {
  tasks_tested: Count,
  notes: Texts,
  tasks: Type.Array(
    Type.Object({
      task_id: Type.String(),
      name: Type.String({ description: 'name or command of the task' }),
      owner: Type.String(),
      effect: Type.Enum([...effects], {
        description: '`held`: the task would wait until a node’s measurements allow it',
      }),
      node: nullable(Type.String({ description: 'node on which the task ran' })),
      moved_to: nullable(Type.String()),
      reason: Type.String(),
    }),
    { description: 'the tasks that the policy would have affected, newest first' },
  ),
});
export type PolicyTestView = Wire<typeof PolicyTest>;

const file = {
  source: Type.String({
    maxLength: policyLimits.policyFileBytesMax,
    description: 'TOML with `[[rule]]` tables, or a policy in Hypercore’s JSON format',
  }),
  name: Type.Optional(
    Type.String({
      maxLength: 128,
      description: 'default: the name in a Hypercore policy, otherwise `policy`',
    }),
  ),
};

export const policies = defineEndpoints('cluster', {
  list: endpoint({
    route: 'GET /policies',
    summary: 'List policies with their rules',
    role: 'viewer',
    output: Type.Array(refTo(Policy)),
  }),
  show: endpoint({
    route: 'GET /policies/:id',
    summary: 'Show a policy, by name',
    role: 'viewer',
    input: { id: Id },
    output: refTo(Policy),
  }),
  apply: endpoint({
    route: 'POST /policies',
    summary: 'Create or replace a policy',
    description:
      'Running attempts continue. Waiting tasks that violate an enforced rule are held in the queue.',
    role: 'admin',
    input: file,
    output: refTo(Policy),
    audit: ({ name = '' }) => ({ action: 'policy.apply', subject: name }),
  }),
  test: endpoint({
    route: 'POST /policies/test',
    summary: 'Evaluate a policy against recent tasks, without applying it',
    role: 'admin',
    input: file,
    output: refTo(PolicyTest),
  }),
  remove: endpoint({
    route: 'DELETE /policies/:id',
    summary: 'Remove a policy, by name',
    role: 'admin',
    input: { id: Id },
    output: refTo(Policy),
    audit: ({ id }) => ({ action: 'policy.remove', subject: id }),
  }),
});
