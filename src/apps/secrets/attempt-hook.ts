/** Fetches the values of an attempt's secrets from the controller. */

import type { AttemptHook } from '../../core/worker/node/attempt-hook.ts';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import { registryTargetPrefix } from '../../domain/tasks/registry-secret.ts';
import type { SecretValues } from '../../domain/tasks/secret-words.ts';
import type { LinkClient } from '../../platform/link/node.ts';

type Link = Pick<LinkClient, 'request'>;

/** Resolves with the values by variable or file, or with undefined if the attempt has none. */
export async function fetchSecrets(
  link: Link,
  { taskId, attempt, spec }: Assignment,
): Promise<SecretValues | undefined> {
  const targets = Object.entries(spec.secrets ?? {}).filter(
    ([, target]) => !target.startsWith(registryTargetPrefix),
  );
  if (targets.length === 0) return undefined;
  const { values } = await link.request('secrets_request', { task_id: taskId, attempt });
  const encoded = new Map(Object.entries(values));
  const secrets = targets.map(
    ([name, target]) =>
      [target, Buffer.from(encoded.get(name) ?? '', 'base64').toString()] as const,
  );
  return Object.fromEntries(secrets);
}

export function secretsHook({ link }: { readonly link: Link }): AttemptHook {
  return {
    name: 'secrets',
    async prepare({ assignment }, prepared) {
      const secrets = prepared.secrets ? undefined : await fetchSecrets(link, assignment);
      return secrets && { secrets };
    },
  };
}
