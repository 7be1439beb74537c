/** Access control for services: who is admitted, and the credentials that gateways verify. */
import { apiRoles, clusterRoles, hasRole } from '../../../domain/roles.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { gatewayLimits } from '../limits.ts';

/** The path on the console's origin that issues tickets. */
export const ticketPath = '/signin/service';
/** The path on a service's origin at which the gateway exchanges a ticket for a cookie. */
export const callbackPath = '/.muster/signin';
/** Length of a session's public id. */
export const sessionIdLength = 16;
/** Fits the longest actor, that of a sign-in link that an API key created. */
export const identityLengthMax = 100;

/**
 * Without `role` and `users`, the rule admits every credential. Otherwise, matching one of them is enough.
 */
export const AccessRule = Type.Object(
  {
    role: Type.Optional(
      Type.Enum([...clusterRoles], { description: 'admit this role and higher ones' }),
    ),
    users: Type.Optional(
      Type.Array(Type.String({ maxLength: 68, pattern: '^[A-Za-z0-9_][A-Za-z0-9._@:-]*$' }), {
        minItems: 1,
        maxItems: gatewayLimits.admittedUsersMax,
        description: 'admit these users, and API keys given as `key:NAME`',
      }),
    ),
  },
  { additionalProperties: false },
);
export type AccessRule = Static<typeof AccessRule>;

export const ExemptPaths = Type.Array(
  Type.String({ maxLength: 200, pattern: '^(/\\.?[\\w~@:+-][\\w.~@:+-]*)+/?$' }),
  {
    maxItems: gatewayLimits.exemptPathsMax,
    description: 'paths such as `/hooks` that need no sign-in, each with everything below it',
  },
);

/** The sign-in settings of a service. */
export const SignIn = Type.Object(
  { ...AccessRule.properties, exempt_paths: Type.Optional(ExemptPaths) },
  { additionalProperties: false },
);
export type SignIn = Static<typeof SignIn>;

/**
 * Whether a request target is at or below one of the paths. Servers differ in how they normalise a path, so
 * one that any of them could resolve to another directory is not exempt.
 */
export function isExempt(paths: readonly string[], target: string): boolean {
  const [path = ''] = target.split('?', 1);
  if (!paths.some((one) => `${path}/`.startsWith(one.replace(/\/?$/, '/')))) return false;
  try {
    return !/\.\.|[%;\\#\p{C}]/u.test(decodeURIComponent(path).normalize('NFKC'));
  } catch {
    // The percent-encoding is not valid UTF-8.
    return false;
  }
}

const Credential = Type.Object({
  /** The key id, or the public id of the session. */
  id: Type.String({ maxLength: sessionIdLength }),
  /**
   * For an API key, the SHA-256 of its secret. For a session, the key that signs its tokens. Neither is
   * accepted by the API.
   */
  verifier: Type.String({ maxLength: 64 }),
  /** The account name or, if there is no account, the name in the audit log. */
  name: Type.String({ maxLength: identityLengthMax }),
  /** `key:NAME`, for an API key. */
  key: Type.Optional(Type.String({ maxLength: identityLengthMax })),
  role: Type.Enum([...apiRoles]),
  /** In wall-clock milliseconds. Absent if the credential never expires. */
  expires_at: Type.Optional(Type.Number()),
});
export type Credential = Static<typeof Credential>;

/** The credentials that at least one service admits. */
export const AccessTable = Type.Object({
  /** The origin of the console, where browsers sign in. */
  signin_origin: Type.String({ maxLength: 300 }),
  credentials: Type.Array(Credential, { maxItems: gatewayLimits.gatewayCredentialsMax }),
});
export type AccessTable = Static<typeof AccessTable>;

export const emptyAccessTable: AccessTable = { signin_origin: '', credentials: [] };

export function admits(
  { role, users }: AccessRule,
  credential: Pick<Credential, 'name' | 'key' | 'role'>,
): boolean {
  if (role === undefined && users === undefined) return true;
  if (role !== undefined && hasRole(credential.role, role)) return true;
  return users?.some((user) => user === credential.name || user === credential.key) ?? false;
}
