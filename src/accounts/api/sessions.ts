import { nullable, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  named,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { apiRoles } from '../model/roles.ts';
import { Role } from './keys.ts';

const session = {
  id: Type.String(),
  name: Type.String({ description: 'the user, or who made the sign-in link' }),
  user: nullable(Type.String()),
  role: Role,
  created_at: Time,
  expires_at: Time,
  source: Type.String({ description: 'address that it was begun from' }),
  agent: nullable(Type.String({ description: 'the browser, as it calls itself' })),
  is_current: Type.Boolean({ description: 'is it the one that asks?' }),
};

export const Session = named('Session', Type.Object(session));
export type SessionView = Wire<typeof Session>;

/** Who asks, as the node sees it. */
export const Who = namedObject('Who', {
  kind: Type.Enum(['local', 'key', 'session', 'forwarded', 'node']),
  actor: Type.String({ description: 'as it stands in the audit log' }),
  user: nullable(Type.String()),
  role: Type.Unsafe<(typeof apiRoles)[number] | null>({
    enum: [...apiRoles, null],
    description: 'null: a node',
  }),
  session: nullable(Type.Object(session)),
});
export type WhoView = Wire<typeof Who>;

export const SigninLink = named(
  'SigninLink',
  Type.Object({ url: Type.String(), expires_at: Time }),
);
export type SigninLinkView = Wire<typeof SigninLink>;

/** Signing in and out sets cookies: those routes are written by hand. */
export const sessions = defineEndpoints('sessions', {
  who: endpoint({
    route: 'GET /session',
    summary: 'Show who asks',
    role: 'anybody known',
    output: refTo(Who),
  }),
  list: endpoint({
    route: 'GET /sessions',
    summary: 'List who is signed in',
    description: 'Admins see all, others their own.',
    role: 'viewer',
    output: Type.Array(refTo(Session)),
  }),
  end: endpoint({
    route: 'DELETE /sessions/:id',
    summary: 'Sign a browser out',
    description: 'Admins any, others their own.',
    role: 'viewer',
    input: { id: Id },
    output: refTo(Session),
    audit: ({ id }) => ({ action: 'session.end', subject: id }),
  }),
  createLink: endpoint({
    route: 'POST /signin-links',
    summary: 'Make a link that signs in to the console, once',
    role: 'admin',
    input: { role: Type.Optional({ ...Role, description: 'of the session; default admin' }) },
    output: refTo(SigninLink),
    creates: true,
    audit: ({ role = 'admin' }) => ({ action: 'signin_link.create', subject: role }),
  }),
});
