/** API schema and endpoint for predicting the effects of a node's failure. */
import { nullable, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { effects } from './model/plan.ts';
import { survivalAnswers } from './model/survival.ts';

export const FailurePlan = namedObject('FailurePlan', {
  node: Type.String(),
  keeps_controller: Type.Boolean({
    description: 'if false, nothing moves until a controller is available again',
  }),
  workloads: Type.Array(
    Type.Object({
      task_id: Type.String(),
      name: Type.String({ description: 'name of the service or task, or its command' }),
      effect: Type.Enum([...effects], {
        description: '`waits`: until another node has capacity; `stops`: until the node returns',
      }),
      to: nullable(Type.String({ description: 'node on which it would start again' })),
      reason: nullable(Type.String()),
    }),
  ),
});
export type FailurePlanView = Wire<typeof FailurePlan>;

const ApplicationSurvival = namedObject('ApplicationSurvival', {
  name: Type.String({ description: 'a Compose project, or a service outside a project' }),
  survives: Type.Enum([...survivalAnswers], {
    description: '`manual`: after its copy is promoted',
  }),
  reason: Type.String(),
  command: nullable(Type.String({ description: 'the next step towards `yes`' })),
});
export type SurvivalView = Wire<typeof ApplicationSurvival>;

export const failurePlans = defineEndpoints('nodes', {
  survival: endpoint({
    route: 'GET /survival',
    summary: 'Report whether each application would survive the loss of its machine',
    role: 'viewer',
    output: Type.Array(refTo(ApplicationSurvival)),
  }),
  show: endpoint({
    route: 'GET /nodes/:id/failure-plan',
    summary: 'Predict which workloads would move and which would stop if a node failed',
    role: 'viewer',
    input: { id: Id },
    output: refTo(FailurePlan),
  }),
});
