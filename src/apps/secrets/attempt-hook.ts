/** Fetches the values of an attempt's secrets from the controller. */

import type { AttemptHook } from '../../core/worker/node/attempt-hook.ts';
import { registryTargetPrefix } from '../../domain/tasks/registry-secret.ts';
import type { LinkClient } from '../../platform/link/node.ts';

export function secretsHook({ link }: { readonly link: Pick<LinkClient, 'request'> }): AttemptHook {
  return {
    name: 'secrets',
    async prepare({ assignment: { taskId, attempt, spec } }, prepared) {
      const targets = Object.entries(spec.secrets ?? {}).filter(
        ([, target]) => !target.startsWith(registryTargetPrefix),
      );
      if (targets.length === 0 || prepared.secrets !== undefined) return undefined;
      const { values } = await link.request('secrets_request', { task_id: taskId, attempt });
      const encoded = new Map(Object.entries(values));
      const secrets = targets.map(
        ([name, target]) =>
          [target, Buffer.from(encoded.get(name) ?? '', 'base64').toString()] as const,
      );
      return { secrets: Object.fromEntries(secrets) };
    },
  };
}
