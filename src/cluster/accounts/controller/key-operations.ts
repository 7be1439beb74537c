/** Handlers for the API key endpoints. */

import { MusterError } from '../../../lib/errors.ts';
import { isoTime, isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import { creatorOfCaller, userOf } from '../../../platform/http/api/caller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import type { Removals } from '../../../platform/removals/controller.ts';
import type { keys as endpoints, KeyView } from '../api/keys.ts';
import { type ApiKeyRecord, principalOfKey } from '../model/api-key.ts';
import { keyTarget } from './dependants.ts';
import type { Identities } from './identities.ts';
import type { Keys } from './keys.ts';
import { type OwnedWork, workLeftBy } from './user-operations.ts';

export function keyOperations({
  work,
  keys,
  identities,
  removals,
}: {
  readonly removals: Removals;
  readonly work: OwnedWork;
  readonly keys: Keys;
  readonly identities: Identities;
}): Operations<typeof endpoints, Call> {
  const shownRole = ({ isLogin, user = '', role }: ApiKeyRecord) =>
    isLogin ? (identities.roleOf({ user, role }) ?? 'guest') : role;
  return {
    list: () => keys.list().map((key) => keyView({ ...key, role: shownRole(key) })),
    async create({ expires_in_ms: expiresInMs = null, ...request }, { caller, commit }) {
      const { name } = request;
      const leftovers = keys.findByName(name) ? undefined : workLeftBy(work, `key:${name}`);
      if (leftovers)
        throw new MusterError('CONFLICT', `the name ${name} is still in use`, leftovers);
      const newKey = {
        ...request,
        expiresInMs,
        user: userOf(caller),
        requestsPerMinute: request.requests_per_minute ?? null,
        maker: creatorOfCaller(caller),
      };
      const { record, key } = await keys.create(newKey, commit);
      return { ...keyView(record), key };
    },
    setLimits: async ({ id, requests_per_minute: perMinute }, { commit }) => {
      const audited = commit.withAuditFields({ subject: keys.get(id).name });
      return keyView(await keys.setRateLimit(id, perMinute, audited));
    },
    previewRemoval: ({ id }) => removals.preview([keyTarget(keys.get(id))]),
    /**
     * Revokes a key and all credentials that were created with it. Rejects with CONFLICT if the
     * caller's own credential is among those created with the key.
     */
    async remove({ id }, { caller, commit }) {
      const key = keys.get(id);
      const isItself = caller.principal.kind === 'key' && caller.principal.keyId === key.id;
      if (!isItself && identities.isDerivedFromKey(creatorOfCaller(caller), key.id))
        throw selfRevocationError(key);
      const revocations = () => identities.revokeCreatedBy({ kind: 'key', id: key.id });
      const consent = await removals.consent([keyTarget(key)]);
      return keyView(await keys.remove(key.id, consent, commit.with(revocations)));
    },
  };
}

function selfRevocationError({ name }: ApiKeyRecord): MusterError {
  return new MusterError(
    'CONFLICT',
    'cannot remove this key: your current credential was created with it and would be revoked too',
    {
      details: name,
      suggestion: 'remove it locally on the controller, or with a key that was created there',
    },
  );
}

function keyView(record: ApiKeyRecord): KeyView {
  return {
    id: record.id,
    name: record.name,
    role: record.role,
    scopes: record.scopes ?? null,
    user: record.user ?? null,
    acts_as: principalOfKey(record) ?? null,
    requests_per_minute: record.requestsPerMinute ?? null,
    created_at: isoTime(record.createdAt),
    expires_at: isoTimeOrNull(record.expiresAt),
  };
}
