/** Controller module for secrets. */

import type { SecretBox } from '../../cluster/identity/ports.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import type { Starters } from '../../tasks/controller/spec-references.ts';
import type { TaskOperations } from '../../tasks/controller/tasks.ts';
import { secrets as secretEndpoints } from './api.ts';
import { Secrets, secretOperations } from './controller.ts';

export interface SecretsAdapters {
  readonly secretBox: SecretBox;
}

interface SecretsModuleDeps {
  readonly starters: Starters;
  readonly queue: Queue;
  later(): { readonly tasks: TaskOperations };
}

export function secretsModule(
  { store, clock, secretBox }: ControllerContext & SecretsAdapters,
  { starters, queue, later }: SecretsModuleDeps,
) {
  const secrets = new Secrets({
    ...starters,
    store,
    clock,
    box: secretBox,
    tasks: queue.dispatcher,
  });
  const module: ControllerModule = {
    start: () => secrets.start(),
    addEndpoints: (endpoints) =>
      endpoints.add(secretEndpoints, secretOperations({ ...later(), secrets })),
    linkHandlers: {
      secrets_request: async ({ task_id: taskId, attempt }, nodeId) => ({
        values: secrets.ofAttempt({ taskId, attempt }, nodeId),
      }),
    },
  };
  return { ...module, secrets };
}
