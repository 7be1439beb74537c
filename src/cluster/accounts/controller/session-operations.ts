/** Handlers for the session endpoints. */
import { userOfActor } from '../../../domain/roles.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import {
  type AuthenticatedCaller,
  type Caller,
  creatorOfCaller,
  userOf,
} from '../../../platform/http/api/caller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import { noSuch } from '../../../platform/store/controller/collection.ts';
import {
  type sessions as endpoints,
  type IdentityView,
  type SessionView,
} from '../api/sessions.ts';
import type { Identities } from './identities.ts';
import type { Sessions } from './sessions.ts';
import { type ListedSession, sessionIdOf } from './sessions.ts';
import type { Users } from './users.ts';

export interface SessionDeps {
  /** The part of the access module that sessions use. That module depends on accounts. */
  readonly access: {
    may(
      caller: AuthenticatedCaller,
      action: 'session.manage',
      session: { readonly isCurrent: boolean; readonly isOfSignedInUser: boolean },
    ): boolean;
  };
  readonly sessions: Sessions;
  readonly identities: Identities;
  readonly users: Users;
  readonly cluster: IdentityView['cluster'];
  /** The console's origin, such as `https://192.168.1.5:7443`. */
  consoleOrigin(): string;
}

/**
 * The session endpoints. Users can list and revoke their own sessions; admins can do so for all
 * users.
 */
export function sessionOperations({
  access,
  sessions,
  identities,
  users,
  cluster,
  consoleOrigin,
}: SessionDeps): Operations<typeof endpoints, Call> {
  const visible = (caller: AuthenticatedCaller): readonly ListedSession[] => {
    const user = userOfActor(caller.principal.actor);
    const currentId = sessionIdOf(caller);
    return sessions.list().filter(({ id, record }) =>
      access.may(caller, 'session.manage', {
        isCurrent: id === currentId,
        isOfSignedInUser: user !== null && record.user === user,
      }),
    );
  };
  const viewOf = ({ id, record }: ListedSession, caller: Caller): SessionView => ({
    id,
    user: record.user,
    role: identities.roleOfUser(record.user) ?? 'guest',
    created_at: isoTime(record.createdAt),
    expires_at: isoTime(record.expiresAt),
    source: record.origin?.source ?? '',
    agent: record.origin?.agent ?? null,
    is_current: id === sessionIdOf(caller),
  });
  return {
    current(_input, { caller }) {
      const { kind, actor, role } = caller.principal;
      const current = sessions.list().find(({ id }) => id === sessionIdOf(caller));
      const session = current === undefined ? null : viewOf(current, caller);
      const user = userOf(caller);
      const hasPassword = users.find(user)?.password !== undefined;
      return { kind, actor, role, user, has_password: hasPassword, cluster, session };
    },
    /** Newest first. */
    list: (_input, { caller }) => visible(caller).map((session) => viewOf(session, caller)),
    /**
     * Revokes a session. Rejects with NOT_FOUND if it does not exist or the caller cannot see it.
     */
    async end({ id }, { caller, commit }) {
      const session = visible(caller).find((each) => each.id === id);
      if (session === undefined) throw noSuch('session', id, []);
      const auditedCommit = commit.withAuditFields({ subject: session.record.user, details: id });
      if ((await sessions.end(id, auditedCommit)) === undefined) throw noSuch('session', id, []);
      return viewOf(session, caller);
    },
    async createLink(_input, { caller, commit }) {
      const { actor } = caller.principal;
      const user = userOfActor(actor);
      if (user === null) {
        throw new MusterError('PERMISSION_DENIED', 'only a user can sign in to the console', {
          details: `the caller is ${actor}`,
          suggestion: 'unset MUSTER_API_KEY, or sign in with: muster login',
        });
      }
      const holder = { user, maker: creatorOfCaller(caller) };
      const link = await sessions.createLink(holder, commit);
      return {
        url: `${consoleOrigin()}/signin?token=${link.secret}`,
        expires_at: isoTime(link.record.expiresAt),
      };
    },
  };
}
