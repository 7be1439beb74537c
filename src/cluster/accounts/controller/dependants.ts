/** Finds the credentials and the work that depend on a node, user or key. */

import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import type { Creator } from '../../../domain/roles.ts';
import {
  type Dependants,
  dependantsOf,
  type Target,
} from '../../../platform/removals/controller.ts';
import type { ApiKeyRecord } from '../model/api-key.ts';
import type { Identities } from './identities.ts';

interface OwnedWork {
  activeOf(owner: string): readonly string[];
}

export const keyTarget = ({ id, name }: ApiKeyRecord): Target => ({ kind: 'key', id, name });
export const userTarget = (name: string): Target => ({ kind: 'user', id: name, name });
export const nodeTarget = ({ id, name }: Pick<NodeRecord, 'id' | 'name'>): Target => ({
  kind: 'node',
  id,
  name,
});

const keyText = ({ isLogin, name }: ApiKeyRecord) => `the ${isLogin ? 'login' : 'API key'} ${name}`;

/** Describes the active work of a user, and of the keys that end with the user. */
function workOfUser(identities: Identities, work: OwnedWork, name: string): string[] {
  return identities
    .ownersUnder(name)
    .flatMap((owner) =>
      work.activeOf(owner).map((it) => (owner.startsWith('key:') ? `${it} of ${owner}` : it)),
    );
}

export function accountDependants(identities: Identities, work: () => OwnedWork): Dependants {
  /** A user's own logins are part of that user. */
  const revokedWith = (maker: Creator) =>
    identities
      .keysCreatedBy(maker)
      .filter(({ isLogin, user }) => !(maker.kind === 'user' && isLogin && user === maker.id));
  const keysOf = (maker: Creator) => dependantsOf('stops', 'key', revokedWith(maker).map(keyText));
  return {
    node: ({ id }) => keysOf({ kind: 'node', id }),
    user: ({ id }) => [
      ...keysOf({ kind: 'user', id }),
      ...dependantsOf('stops', 'work', workOfUser(identities, work(), id)),
    ],
    key({ id, name }) {
      const names = [name, ...revokedWith({ kind: 'key', id }).map((it) => it.name)];
      const active = names.flatMap((it) => work().activeOf(`key:${it}`));
      return [...keysOf({ kind: 'key', id }), ...dependantsOf('remains', 'work', active)];
    },
  };
}
