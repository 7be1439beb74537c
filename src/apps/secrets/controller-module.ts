/** Controller module for secrets. */

import type { Authoriser } from '../../cluster/access/controller.ts';
import type { SecretBox } from '../../cluster/membership/identity/ports.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { ownedBy } from '../../lib/principals.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { Call, ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import { dependantsOf } from '../../platform/removals/controller.ts';
import type { TaskCreators } from '../services/controller/spec-references.ts';
import { serviceLimits } from '../services/limits.ts';
import { type SecretView, secrets as secretEndpoints } from './api.ts';
import { noSuchSecret, type SecretRecord, Secrets, type SecretsDeps } from './controller.ts';

export interface SecretsAdapters {
  readonly secretBox: SecretBox;
}

interface SecretsModuleDeps extends Pick<SecretsDeps, 'backupsUsing'> {
  readonly access: Authoriser;
  readonly taskCreators: TaskCreators;
  readonly dispatcher: DispatcherView;
  isGranted(this: void, caller: Call['caller'], name: string): boolean;
}

export function secretsModule(
  { store, clock, secretBox }: ControllerContext & SecretsAdapters,
  { taskCreators, dispatcher, access, backupsUsing, isGranted }: SecretsModuleDeps,
) {
  const secrets = new Secrets({
    ...taskCreators,
    store,
    clock,
    box: secretBox,
    tasks: dispatcher,
    backupsUsing,
  });
  const module: ControllerModule = {
    start: () => secrets.start(),
    addEndpoints: (endpoints) =>
      endpoints.add(
        secretEndpoints,
        secretOperations({ access, secrets, isGranted, services: taskCreators.services }),
      ),
    dependants: {
      user: ({ id }) =>
        dependantsOf(
          'remains',
          'secret',
          secrets.all.flatMap(({ owner, name }) =>
            owner === `user:${id}` ? `the secret ${name}` : [],
          ),
        ),
    },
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
  readonly services: TaskCreators['services'];
  readonly access: Authoriser;
  readonly isGranted: SecretsModuleDeps['isGranted'];
}): Operations<typeof secretEndpoints, Call> {
  const { secrets, access, isGranted } = deps;
  const mayUse = ({ caller }: Call, secret: SecretRecord) =>
    access.may(caller, 'secret.use', { ...secret, isGranted: isGranted(caller, secret.name) });
  const view = ({ name, owner, changedAt }: SecretRecord): SecretView => ({
    name,
    owner,
    changed_at: isoTime(changedAt),
    used_by: secrets.usersOf(name),
  });
  return {
    list: ({ usable }, call) =>
      secrets.all
        .filter((secret) => !usable || mayUse(call, secret))
        .toSorted((a, b) => compareNames(a.name, b.name))
        .map(view),
    set: async (
      { name, value, create_only: isNew, accept_loss: isConfirmed },
      { caller, commit },
    ) => {
      const known = secrets.find(name);
      if (known && isNew)
        throw new MusterError('CONFLICT', `the secret ${name} already exists`, {
          suggestion: 'use that secret, or choose another name',
        });
      if (known) access.require(caller, 'secret.manage', known);
      const suggestion = `choose another name, or remove the secret first with \`muster secrets remove ${name}\``;
      if (known) access.requireEntrust(caller, known, `the secret ${name}`, suggestion);
      if (Buffer.byteLength(value) > serviceLimits.secretBytesMax) throw tooLong(name);
      const loss = secrets.lossOfReplacing(name, value);
      if (loss && !isConfirmed) throw loss;
      return view(await secrets.set(name, ownedBy(caller.principal), value, commit));
    },
    remove: async ({ id }, { caller, commit }) => {
      const secret = secrets.find(id);
      if (secret === undefined) throw noSuchSecret(id);
      access.require(caller, 'secret.manage', secret);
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
