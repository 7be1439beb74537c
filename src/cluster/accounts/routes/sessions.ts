/** HTTP routes that set and clear the session cookie: the `/session` API and the sign-in form. */

import type { FastifyRequest } from 'fastify';
import { nullable, Time, Type } from '../../../lib/schema.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { ControllerEndpoints } from '../../../platform/controller.ts';
import { closed, refTo } from '../../../platform/http/api/endpoint.ts';
import { contextForCaller } from '../../../platform/http/api/handlers.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { formHeaders, rejectCrossOrigin } from '../../../platform/http/browser-security.ts';
import { success } from '../../../platform/http/envelope.ts';
import { errorHandler } from '../../../platform/http/error-handler.ts';
import { localPath, localPathLengthMax, signinPage } from '../../../platform/http/page.ts';
import { acceptForms } from '../../../platform/http/read-body.ts';
import type { RouteContext } from '../../../platform/http/route-context.ts';
import { jsonResponses, routeMetadata } from '../../../platform/http/route-schema.ts';
import type { FailedSignins, SigninGuard } from '../../../platform/http/signin-throttle.ts';
import { platformLimits } from '../../../platform/limits.ts';
import { Session } from '../api/sessions.ts';
import { sessionIdOf } from '../controller/sessions.ts';
import type { Credentials, SigninOperations } from '../controller/signin.ts';
import type { accountsModule } from '../controller-module.ts';
import { loginRoute } from './login.ts';
import { oidcPages } from './oidc.ts';
import { endedSessionCookie, sendSession, sessionCookieOf } from './session-cookie.ts';

const SigninBody = Type.Object(
  {
    name: Type.String({ maxLength: 64 }),
    password: Type.String({ maxLength: 4 * platformLimits.passwordLengthMax }),
    remember: Type.Optional(
      Type.Boolean({ description: 'keep the session for 30 days instead of 8 hours' }),
    ),
  },
  closed,
);
const SignedIn = Type.Object({
  user: nullable(Type.String()),
  expires_at: Time,
  proof: Type.Optional(
    Type.String({
      description: 'for browsers: send this in the X-Session-Proof header of every request',
    }),
  ),
});

interface SessionOperations {
  readonly signin: SigninOperations;
  readonly endpoints: ControllerEndpoints;
}

/**
 * Adds the sign-in and sign-out routes, which set cookies and so cannot be declared as endpoints.
 */
export function addAccountRoutes(
  context: RouteContext,
  { signin, oidc }: ReturnType<typeof accountsModule>,
): void {
  const { api, pages, endpoints, failedSignins, signinGuard } = context;
  const operations = { signin, endpoints };
  api((scope) => sessionRoutes(scope, operations, signinGuard));
  api((scope) => loginRoute(scope, signin, signinGuard));
  const provider = oidc?.provider.name ?? null;
  pages((scope) => signinPages(scope, { operations, failedSignins, signinGuard, provider }));
  pages((scope) => oidcPages(scope, oidc, failedSignins));
}

/**
 * Registers the sign-in and sign-out API routes. The other session routes are declared as
 * endpoints.
 */
function sessionRoutes(app: App, operations: SessionOperations, guard: SigninGuard): void {
  app.post(
    '/session',
    {
      config: { open: true },
      schema: {
        ...routeMetadata(
          'sessions',
          'Sign in with name and password',
          'public',
          'Sets the session cookie.',
        ),
        body: SigninBody,
        response: jsonResponses(201, SignedIn),
      },
    },
    async (request, reply) => {
      rejectCrossOrigin(request.raw);
      const { name, password, remember = false } = request.body;
      const submitted = { name, password, remember };
      const signedIn = await signIn(request, operations, guard, submitted);
      reply.statusCode = 201;
      reply.header('set-cookie', sessionCookieOf(signedIn));
      const { proof } = signedIn;
      const { user, expiresAt } = signedIn.record;
      return success(request, { user, expires_at: isoTime(expiresAt), ...(proof && { proof }) });
    },
  );
  app.delete(
    '/session',
    {
      schema: {
        ...routeMetadata(
          'sessions',
          'Sign out',
          'guest',
          'Ends the session identified by the cookie.',
        ),
        response: jsonResponses(200, refTo(Session)),
      },
    },
    async (request, reply) => {
      const ended = await signOut(request, operations);
      reply.header('set-cookie', endedSessionCookie);
      return success(request, ended);
    },
  );
}

const hide = true;
const open = true;
const formBytesMax = 16 << 10;

const SigninQuery = Type.Object({
  token: Type.Optional(Type.String({ maxLength: 128 })),
  next: Type.Optional(Type.String({ maxLength: localPathLengthMax })),
});
const SigninForm = Type.Object({
  name: Type.String({ maxLength: 64 }),
  password: Type.String({ maxLength: 4 * platformLimits.passwordLengthMax }),
  remember: Type.Optional(Type.String()),
  next: Type.Optional(Type.String({ maxLength: localPathLengthMax })),
});

interface SigninPageDeps {
  readonly operations: SessionOperations;
  readonly failedSignins: FailedSignins;
  readonly signinGuard: SigninGuard;
  /** The host of the single sign-on provider, or null. */
  readonly provider: string | null;
}

/** Registers the browser routes: the sign-in form, sign-in links and sign-out. */
function signinPages(app: App, deps: SigninPageDeps): void {
  const { operations, failedSignins, signinGuard, provider } = deps;
  acceptForms(app);
  app.get(
    '/signin',
    // Disable HEAD: link previewers send HEAD requests, which must not consume a single-use link.
    { config: { open }, exposeHeadRoute: false, schema: { hide, querystring: SigninQuery } },
    async (request, reply) => {
      const { token, next } = request.query;
      if (token === undefined) {
        return reply.headers(formHeaders).send(signinPage({ next: localPath(next), provider }));
      }
      const { caller, headers } = request;
      const session = await failedSignins.guard(caller.source, () =>
        operations.signin.redeem(caller, token, headers['user-agent'] ?? null),
      );
      return sendSession(reply, session, next);
    },
  );
  app.post(
    '/signin',
    {
      config: { open },
      bodyLimit: formBytesMax,
      errorHandler: errorHandler((reply, error, { body }) => {
        // The body is the submitted form, if there was one. It may have failed schema validation.
        const { name, next } = (body ?? {}) as Partial<Record<string, string>>;
        const pageState = {
          next: localPath(next),
          provider,
          error,
          ...(name !== undefined && { name }),
        };
        reply.headers(formHeaders).send(signinPage(pageState));
      }),
      schema: {
        hide,
        body: SigninForm,
      },
    },
    async (request, reply) => {
      rejectCrossOrigin(request.raw);
      const { name, password, remember, next } = request.body;
      const submitted = { name: name.trim().toLowerCase(), password, remember: remember === 'yes' };
      const session = await signIn(request, operations, signinGuard, submitted);
      return sendSession(reply, session, next);
    },
  );
  const schema = { hide, needs: 'guest' } as const;
  app.post('/signout', { bodyLimit: formBytesMax, schema }, async (request, reply) => {
    await signOut(request, operations);
    return reply.header('set-cookie', endedSessionCookie).redirect('/signin', 303);
  });
}

/**
 * Signs in with name and password, subject to throttling. Rejects with the errors of
 * `signin.signIn`.
 */
async function signIn(
  request: FastifyRequest,
  { signin }: SessionOperations,
  guard: SigninGuard,
  credentials: Credentials,
) {
  const { caller } = request;
  const account = credentials.name;
  const address = caller.source;
  const isKnownAddress = signin.isSignedInFrom(account, address);
  return await guard.attempt({ account, address, isKnownAddress }, () =>
    signin.signIn(caller, credentials, request.headers['user-agent'] ?? null),
  );
}

/** Ends the caller's session. Rejects with NOT_FOUND if the caller did not use a session. */
async function signOut({ caller }: FastifyRequest, operations: SessionOperations) {
  const id = sessionIdOf(caller) ?? 'current';
  return await operations.endpoints.invoke(
    'DELETE /sessions/:id',
    { id },
    contextForCaller(caller),
  );
}
