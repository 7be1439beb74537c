/** API schemas and endpoints for logins: the keys with which a user's own devices act as that user. */

import { optional, Texts, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { Role } from './keys.ts';

export const ClusterName = Type.Object({ id: Type.String(), name: Type.String() });

export const Login = namedObject('Login', {
  id: Type.String(),
  name: Type.Optional(Type.String({ description: 'its name in the list of API keys' })),
  user: Type.String(),
  role: Role,
  key: Type.String({ description: 'the secret; returned only once' }),
  has_password: Type.Boolean({ description: 'also true if PAM or single sign-on checks it' }),
  cluster: ClusterName,
  controllers: { ...Texts, description: 'origins of the controllers' },
});
export type LoginView = Wire<typeof Login>;

export const deviceFields = optional({
  device: Type.String({ maxLength: 255, description: 'host name, for the list of keys' }),
  node_id: { ...Id, description: 'the node on that machine; removing it revokes the login' },
});

/** Signing in with a password is public and throttled, so it is a separate route. */
export const logins = defineEndpoints('logins', {
  create: endpoint({
    route: 'POST /logins',
    summary: 'Create a login',
    role: 'admin',
    input: { user: Type.String({ maxLength: 32 }), ...deviceFields },
    output: refTo(Login),
    creates: true,
    audit: ({ user }) => ({ action: 'login.create', subject: user }),
  }),
  end: endpoint({
    route: 'DELETE /login',
    summary: 'Revoke the login that makes this request',
    description: 'Its console sessions end. API keys that were created with it stay valid.',
    role: 'guest',
    output: Type.Object({
      revoked: Type.Boolean({ description: 'false if the caller has no login' }),
    }),
    audit: () => ({ action: 'login.end', subject: 'the current login' }),
  }),
});
