/** API schema and endpoint for usage reports. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { nullable, optional, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';

export const groupings = ['account', 'node', 'day'] as const;

export const UsageReport = namedObject('UsageReport', {
  by: Type.Enum([...groupings]),
  since: Type.String({ description: 'first day of the report, in UTC' }),
  rows: Type.Array(
    Type.Object({
      name: nullable(
        Type.String({ description: 'account, node or day; null for energy that no task used' }),
      ),
      cpu_hours: Type.Number({ description: 'reserved CPUs multiplied by time' }),
      cpu_used_hours: Type.Number({ description: 'measured CPU time' }),
      gpu_hours: Type.Number({
        description: 'reserved GPUs multiplied by time; tasks divide a shared GPU equally',
      }),
      gpu_used_hours: Type.Number({
        description: '`gpu_hours` multiplied by the measured utilisation',
      }),
      gpu_memory_peak_bytes: nullable(
        Type.Number({ description: 'the most that one task used on one GPU' }),
      ),
      energy_kwh: nullable(Type.Number({ description: 'null if no power was measured' })),
    }),
  ),
});
export type UsageReportView = Wire<typeof UsageReport>;

export const usage = defineEndpoints('tasks', {
  report: endpoint({
    route: 'GET /usage',
    summary: 'Report CPU-hours, GPU-hours and energy by account, node or day',
    role: 'viewer',
    input: optional({
      by: Type.Enum([...groupings], { default: 'account' }),
      days: Type.Integer({
        minimum: 1,
        maximum: taskLimits.usageDaysMax,
        default: 30,
        description: 'number of days, including today',
      }),
      account: Type.String({ maxLength: 256, description: 'only this account, such as user:ann' }),
      node: Type.String({ maxLength: 128, description: 'only this node, by name' }),
    }),
    output: refTo(UsageReport),
  }),
});
