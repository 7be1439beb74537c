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

export const failurePlans = defineEndpoints('nodes', {
  show: endpoint({
    route: 'GET /nodes/:id/failure-plan',
    summary: 'Predict which workloads would move and which would stop if a node failed',
    role: 'viewer',
    input: { id: Id },
    output: refTo(FailurePlan),
  }),
});
