/** The browser routes of single sign-on. The state of a sign-in is in a cookie, so it survives a failover. */
import { MusterError } from '../../../lib/errors.ts';
import { Type } from '../../../lib/schema.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { localPath, localPathLengthMax } from '../../../platform/http/page.ts';
import type { FailedSignins } from '../../../platform/http/signin-throttle.ts';
import type { OidcSignin } from '../controller/oidc-signin.ts';
import { sendSession } from './session-cookie.ts';

const callbackPath = '/signin/oidc/callback';
const flowCookieName = '__Host-muster_oidc';
const flowLifetimeSeconds = 15 * 60;
/** The state, the nonce and the PKCE verifier, then the path to return to. All are Base64URL. */
const flowCookie = new RegExp(
  `(?:^|; *)${flowCookieName}=([\\w-]+)\\.([\\w-]+)\\.([\\w-]+)\\.([\\w-]+)`,
);

const StartQuery = Type.Object({
  next: Type.Optional(Type.String({ maxLength: localPathLengthMax })),
});
/** Providers add parameters of their own. The library validates the ones that matter. */
const CallbackQuery = Type.Object({}, { additionalProperties: true });

export function oidcPages(app: App, oidc: OidcSignin | null, failedSignins: FailedSignins): void {
  const options = { config: { open: true }, exposeHeadRoute: false };
  const configured = (): OidcSignin => {
    if (oidc !== null) return oidc;
    throw new MusterError('NOT_FOUND', 'single sign-on is not configured', {
      suggestion: 'set oidc.issuer and oidc.client_id on the controller',
    });
  };
  app.get(
    '/signin/oidc',
    { ...options, schema: { hide: true, querystring: StartQuery } },
    async ({ query, headers }, reply) => {
      // The provider accepts only the redirect URIs that were registered, so the Host header is safe to use.
      const { url, checks } = await configured().provider.begin(
        `https://${headers.host}${callbackPath}`,
      );
      const next = Buffer.from(localPath(query.next)).toString('base64url');
      const flow = [checks.state, checks.nonce, checks.verifier, next].join('.');
      return reply
        .header('set-cookie', setFlowCookie(flow, flowLifetimeSeconds))
        .redirect(url, 303);
    },
  );
  app.get(
    callbackPath,
    { ...options, schema: { hide: true, querystring: CallbackQuery } },
    async ({ caller, headers, url }, reply) => {
      const signin = configured();
      const [, state, nonce = '', verifier = '', next = ''] =
        flowCookie.exec(headers.cookie ?? '') ?? [];
      const callbackUrl = URL.parse(url, `https://${headers.host}`);
      if (state === undefined || callbackUrl === null) {
        throw new MusterError('UNAUTHENTICATED', 'the single sign-on request has expired', {
          details: 'it must be completed within 15 minutes, in the browser that started it',
        });
      }
      const session = await failedSignins.guard(caller.source, () =>
        signin.finish(
          caller,
          callbackUrl,
          { state, nonce, verifier },
          headers['user-agent'] ?? null,
        ),
      );
      reply.header('set-cookie', setFlowCookie('', 0));
      return sendSession(reply, session, Buffer.from(next, 'base64url').toString());
    },
  );
}

function setFlowCookie(value: string, lifetimeSeconds: number): string {
  return `${flowCookieName}=${value}; Max-Age=${lifetimeSeconds}; Path=/; HttpOnly; Secure; SameSite=Lax`;
}
