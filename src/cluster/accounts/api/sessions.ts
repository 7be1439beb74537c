/** API schemas and endpoints for console sessions and sign-in links. */

import { apiRoles } from '../../../domain/roles.ts';
import { nullable, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  named,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { Role } from './keys.ts';
import { ClusterName } from './logins.ts';

const session = {
  id: Type.String(),
  user: Type.String(),
  role: Role,
  created_at: Time,
  expires_at: Time,
  source: Type.String({ description: 'client address at sign-in' }),
  agent: nullable(Type.String({ description: 'User-Agent of the browser' })),
  is_current: Type.Boolean({ description: 'whether this request was made in this session' }),
};

export const Session = named('Session', Type.Object(session));
export type SessionView = Wire<typeof Session>;

/** The identity of the caller, as authenticated by the node. */
export const Identity = namedObject('Identity', {
  kind: Type.Enum(['local', 'key', 'session', 'node']),
  actor: Type.String({ description: 'owner of the caller’s work, such as user:anna or key:ci' }),
  user: nullable(Type.String()),
  role: Type.Unsafe<(typeof apiRoles)[number] | null>({
    enum: [...apiRoles, null],
    description: 'null if the caller is a node',
  }),
  has_password: Type.Boolean({ description: 'whether `user` has set a password' }),
  cluster: ClusterName,
  session: nullable(Type.Object(session)),
});
export type IdentityView = Wire<typeof Identity>;

export const SigninLink = named(
  'SigninLink',
  Type.Object({ url: Type.String(), expires_at: Time }),
);
export type SigninLinkView = Wire<typeof SigninLink>;

/** Sign-in and sign-out set cookies, so they are separate routes and are not declared here. */
export const sessions = defineEndpoints('sessions', {
  current: endpoint({
    route: 'GET /session',
    summary: 'Show the identity of the caller',
    role: 'authenticated',
    output: refTo(Identity),
  }),
  list: endpoint({
    route: 'GET /sessions',
    summary: 'List active sessions',
    description: 'Admins see all sessions. Other users see only their own.',
    role: 'guest',
    output: Type.Array(refTo(Session)),
  }),
  end: endpoint({
    route: 'DELETE /sessions/:id',
    summary: 'Revoke a session',
    description: 'Admins can revoke any session. Other users can revoke only their own.',
    role: 'guest',
    input: { id: Id },
    output: refTo(Session),
    audit: ({ id }) => ({ action: 'session.end', subject: id }),
  }),
  createLink: endpoint({
    route: 'POST /signin-links',
    summary: 'Create a single-use link that signs a browser in as the caller',
    role: 'guest',
    output: refTo(SigninLink),
    creates: true,
    audit: () => ({ action: 'signin_link.create', subject: 'console' }),
  }),
});
