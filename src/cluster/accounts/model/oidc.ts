/** Maps an identity from an OpenID Connect provider to a user name and a role. */
import { type ApiRole, apiRoles, isUserName, type OidcSubject } from '../../../domain/roles.ts';

export interface OidcIdentity extends OidcSubject {
  /** The claims of the ID token and of the userinfo response. */
  readonly claims: Readonly<Record<string, unknown>>;
}

export interface OidcRoles {
  /** The claim that lists the user's groups. */
  readonly groupsClaim: string;
  /** For each role: groups as `@NAME`, verified e-mail addresses, or `*` for everyone. */
  readonly members: Readonly<Record<ApiRole, readonly string[]>>;
}

/** Folds only ASCII, because `toLowerCase` turns the Kelvin sign of another mailbox into `k`. */
const foldCase = (address: string) => address.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

/** Returns the highest role that the identity matches, or undefined if it may not sign in. */
export function oidcRoleOf(
  { claims }: OidcIdentity,
  { groupsClaim, members }: OidcRoles,
): ApiRole | undefined {
  const groups = [claims[groupsClaim]].flat().filter((group) => typeof group === 'string');
  // Match only groups and verified addresses, because many providers let users enter any address and
  // choose their own user name.
  const { email, email_verified: isVerified } = claims;
  const address = isVerified === true && typeof email === 'string' ? foldCase(email) : null;
  const matches = (entry: string) =>
    entry.startsWith('@')
      ? groups.includes(entry.slice(1))
      : entry === '*' || foldCase(entry) === address;
  return apiRoles.findLast((role) => members[role].some(matches));
}

/** Returns the user name for a first sign-in, or undefined if no claim yields a valid one. */
export function oidcUserName({ claims, subject }: OidcIdentity): string | undefined {
  return [claims['preferred_username'], claims['email'], `user-${subject}`]
    .filter((claim) => typeof claim === 'string')
    .map((text) => text.split('@', 1)[0]?.toLowerCase() ?? '')
    .map((text) => text.replace(/[^a-z0-9._-]+/g, '-').slice(0, 32))
    .find(isUserName);
}
