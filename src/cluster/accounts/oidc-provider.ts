/** An OpenID Connect relying party: the authorization code flow with PKCE, through `openid-client`. */
import type { ClientAuth, Configuration } from 'openid-client';
import { MusterError } from '../../lib/errors.ts';
import { type Config, listOf, textOf } from '../../platform/config/model/config.ts';
import type { OidcRoles } from './model/oidc.ts';
import type { OidcProvider } from './ports.ts';

const requestTimeoutSeconds = 10;

export interface OidcOptions {
  readonly issuer: string;
  readonly clientId: string;
  /** Null for a public client. */
  readonly clientSecret: string | null;
  readonly scopes: readonly string[];
  readonly roles: OidcRoles;
}

/** Returns null unless `oidc.issuer` is set. Throws INVALID_CONFIG. */
export function oidcProviderOf(config: Config, clientSecret: string | null): OidcProvider | null {
  const { text: issuer } = config['oidc.issuer'];
  const { text: clientId } = config['oidc.client_id'];
  if (issuer === null) return null;
  if (clientId === null) {
    throw new MusterError('INVALID_CONFIG', 'oidc.issuer is set, but oidc.client_id is not', {
      suggestion: 'register Muster as a client at the provider, and set oidc.client_id',
    });
  }
  const members = {
    admin: listOf(config, 'oidc.admins'),
    submitter: listOf(config, 'oidc.submitters'),
    viewer: listOf(config, 'oidc.viewers'),
    guest: listOf(config, 'oidc.guests'),
  };
  const roles = { members, groupsClaim: textOf(config, 'oidc.groups_claim') };
  const scopes = listOf(config, 'oidc.scopes');
  return createOidcProvider({ issuer, clientId, clientSecret, scopes, roles });
}

/** Throws INVALID_CONFIG for an issuer that is neither HTTPS nor on loopback. */
export function createOidcProvider(options: OidcOptions): OidcProvider {
  const issuer = new URL(options.issuer);
  const isPlain = issuer.protocol === 'http:';
  if (isPlain && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(issuer.hostname)) {
    throw new MusterError('INVALID_CONFIG', 'oidc.issuer must be an https:// URL', {
      details: 'plain HTTP is accepted only for loopback addresses',
    });
  }
  let discovered: Promise<Configuration> | null = null;

  /**
   * Loads the library and the provider's metadata on first use, so that a provider outage delays no start.
   */
  async function connect() {
    const client = await import('openid-client');
    const { clientId, clientSecret } = options;
    discovered ??= client.discovery(
      issuer,
      clientId,
      undefined,
      clientSecret === null ? client.None() : basicAuthentication(clientSecret),
      // oxlint-disable-next-line typescript/no-deprecated -- used only on loopback
      { timeout: requestTimeoutSeconds, execute: isPlain ? [client.allowInsecureRequests] : [] },
    );
    try {
      return { client, configuration: await discovered };
    } catch (error) {
      discovered = null;
      throw new MusterError('UNAVAILABLE', 'cannot reach the single sign-on provider', {
        details: `${options.issuer}: ${describe(error)}`,
        suggestion: 'check the setting oidc.issuer, or sign in with a password',
      });
    }
  }

  return {
    name: issuer.host,
    roles: options.roles,
    async begin(redirectUri) {
      const { client, configuration } = await connect();
      const state = client.randomState();
      const nonce = client.randomNonce();
      const verifier = client.randomPKCECodeVerifier();
      const url = client.buildAuthorizationUrl(configuration, {
        redirect_uri: redirectUri,
        scope: [...new Set(['openid', ...options.scopes])].join(' '),
        state,
        nonce,
        code_challenge: await client.calculatePKCECodeChallenge(verifier),
        code_challenge_method: 'S256',
      });
      return { url: url.href, checks: { state, nonce, verifier } };
    },
    async finish(callbackUrl, { state, nonce, verifier }) {
      const { client, configuration } = await connect();
      try {
        const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier };
        const tokens = await client.authorizationCodeGrant(configuration, callbackUrl, checks);
        const idToken = tokens.claims();
        if (idToken === undefined) throw new Error('the response has no ID token');
        // Many providers return the groups and the e-mail address only from the userinfo endpoint.
        const userInfo =
          configuration.serverMetadata().userinfo_endpoint !== undefined &&
          (await client.fetchUserInfo(configuration, tokens.access_token, idToken.sub));
        return { issuer: idToken.iss, subject: idToken.sub, claims: { ...idToken, ...userInfo } };
      } catch (error) {
        throw new MusterError('UNAUTHENTICATED', 'single sign-on failed', {
          details: describe(error),
          suggestion: 'sign in again; if it still fails, check the oidc.* settings',
        });
      }
    },
  };
}

/**
 * HTTP Basic, which RFC 6749 §2.3.1 requires every provider to support. The library's own version also
 * percent-encodes `-`, `.` and `_`, and Google does not decode them.
 */
function basicAuthentication(secret: string): ClientAuth {
  return (_server, { client_id: id }, _body, headers) => {
    const credentials = [id, secret].map((text) => encodeURIComponent(text)).join(':');
    headers.set('authorization', `Basic ${btoa(credentials)}`);
  };
}

/** Includes the OAuth error code, such as `invalid_client`. */
function describe(error: unknown): string {
  if (!(error instanceof Error)) return 'unknown error';
  const code = 'error' in error && typeof error.error === 'string' ? ` (${error.error})` : '';
  return `${error.message}${code}`.slice(0, 300);
}
