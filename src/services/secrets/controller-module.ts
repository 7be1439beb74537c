/** Controller module for secrets. */

import type { Call } from '../../accounts/controller/audit.ts';
import type { SecretBox } from '../../cluster/identity/ports.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import { requireRole } from '../../platform/http/api/caller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { DispatcherView } from '../../tasks/controller/reconciler.ts';
import type { TaskCreators } from '../../tasks/controller/spec-references.ts';
import type { TaskOperations } from '../../tasks/controller/tasks.ts';
import { serviceLimits } from '../limits.ts';
import { type SecretView, secrets as secretEndpoints } from './api.ts';
import { noSuchSecret, type SecretRecord, Secrets } from './controller.ts';

export interface SecretsAdapters {
  readonly secretBox: SecretBox;
}

interface SecretsModuleDeps {
  readonly taskCreators: TaskCreators;
  readonly dispatcher: DispatcherView;
  later(): { readonly tasks: TaskOperations };
}

export function secretsModule(
  { store, clock, secretBox }: ControllerContext & SecretsAdapters,
  { taskCreators, dispatcher, later }: SecretsModuleDeps,
) {
  const secrets = new Secrets({
    ...taskCreators,
    store,
    clock,
    box: secretBox,
    tasks: dispatcher,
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

/** Handlers for the secret endpoints. No response includes a secret's value. */
export function secretOperations(deps: {
  readonly secrets: Secrets;
  readonly tasks: TaskOperations;
}): Operations<typeof secretEndpoints, Call> {
  const { secrets, tasks } = deps;
  const view = ({ name, owner, changedAt }: SecretRecord): SecretView => ({
    name,
    owner,
    changed_at: isoTime(changedAt),
    used_by: secrets.usersOf(name),
  });
  return {
    list: () => secrets.all.toSorted((a, b) => compareNames(a.name, b.name)).map(view),
    set: async ({ name, value }, { caller, commit }) => {
      const known = secrets.find(name);
      if (known && !tasks.isOwner(caller, known)) requireRole(caller, 'operator');
      const suggestion = `choose another name, or remove the secret first with \`muster secrets remove ${name}\``;
      if (known) tasks.checkNoDisclosure(caller, known, `the secret ${name}`, suggestion);
      if (Buffer.byteLength(value) > serviceLimits.secretBytesMax) throw tooLong(name);
      const { owner } = known ?? { owner: caller.principal.actor };
      return view(await secrets.set({ name, owner }, value, commit));
    },
    remove: async ({ id }, { caller, commit }) => {
      const secret = secrets.find(id);
      if (secret === undefined) throw noSuchSecret(id);
      if (!tasks.isOwner(caller, secret)) requireRole(caller, 'operator');
      await secrets.remove(secret, commit);
      return view(secret);
    },
  };
}

function tooLong(name: string): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', `the secret ${name} is too long`, {
    details: `the limit is ${serviceLimits.secretBytesMax} bytes`,
    suggestion: 'encrypt the file, send it as an input, and store its key as the secret',
  });
}
