import type { FastifyRequest } from 'fastify';
import type { Operations } from '../../daemon/controller/operations.ts';
import { sessionCookieName } from '../../gateway/model/cookie-redactor.ts';
import { limits } from '../../lib/limits.ts';
import { nullable, Time, Type } from '../../lib/schema.ts';
import { isoTime } from '../../lib/wall-time.ts';
import { closed, refTo } from '../../platform/http/api/endpoint.ts';
import { askedBy } from '../../platform/http/api/handlers.ts';
import type { App } from '../../platform/http/app-types.ts';
import { pageHeaders, refuseOtherOrigin } from '../../platform/http/browser-security.ts';
import { success } from '../../platform/http/envelope.ts';
import { errorHandler } from '../../platform/http/error-handler.ts';
import { localPath, signinPage } from '../../platform/http/page.ts';
import { acceptForms } from '../../platform/http/read-body.ts';
import { about, answers } from '../../platform/http/route-schema.ts';
import type { FailedSignins, SigninGuard } from '../../platform/http/signin-throttle.ts';
import { Session } from '../api/sessions.ts';
import { sessionIdOf } from '../controller/sessions.ts';
import type { Credentials } from '../controller/signin.ts';

const SigninBody = Type.Object(
  {
    name: Type.String({ maxLength: 64 }),
    password: Type.String({ maxLength: 4 * limits.passwordLengthMax }),
    remember: Type.Optional(Type.Boolean({ description: 'for 30 days instead of 8 hours' })),
  },
  closed,
);
const SignedIn = Type.Object({ user: nullable(Type.String()), expires_at: Time });

/** Signing in and out: the rest of it are verbs. */
export function sessionRoutes(app: App, operations: Operations, guard: SigninGuard): void {
  app.post(
    '/session',
    {
      config: { open: true },
      schema: {
        ...about('sessions', 'Sign in with name and password', 'public', 'Sets the cookie.'),
        body: SigninBody,
        response: answers(201, SignedIn),
      },
    },
    async (request, reply) => {
      refuseOtherOrigin(request.raw);
      const { name, password, remember = false } = request.body;
      const wanted = { name, password, remember };
      const signedIn = await signIn(request, operations, guard, wanted);
      reply.statusCode = 201;
      reply.header('set-cookie', sessionCookieOf(signedIn));
      const { user, expiresAt } = signedIn.record;
      return success(request, { user, expires_at: isoTime(expiresAt) });
    },
  );
  app.delete(
    '/session',
    {
      schema: {
        ...about('sessions', 'Sign out', 'viewer', 'Ends the session whose cookie is sent.'),
        response: answers(200, refTo(Session)),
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
/** Without it browsers call their own origin `null`, and the form could not be told from a foreign one. */
const formHeaders = { ...pageHeaders, 'referrer-policy': 'same-origin' } as const;

const SigninQuery = Type.Object({
  token: Type.Optional(Type.String({ maxLength: 128 })),
  next: Type.Optional(Type.String({ maxLength: 1024 })),
});
const SigninForm = Type.Object({
  name: Type.String({ maxLength: 64 }),
  password: Type.String({ maxLength: 4 * limits.passwordLengthMax }),
  remember: Type.Optional(Type.String()),
  next: Type.Optional(Type.String({ maxLength: 1024 })),
});

interface SigninPageDeps {
  readonly operations: Operations;
  readonly failedSignins: FailedSignins;
  readonly signinGuard: SigninGuard;
}

/** Signing in and out with a browser, by forms and by links. */
export function signinPages(app: App, deps: SigninPageDeps): void {
  const { operations, failedSignins, signinGuard } = deps;
  acceptForms(app);
  app.get(
    '/signin',
    // A link is good once, and programs that preview links ask with HEAD.
    { config: { open }, exposeHeadRoute: false, schema: { hide, querystring: SigninQuery } },
    async (request, reply) => {
      const { token, next } = request.query;
      if (token === undefined) {
        return reply.headers(formHeaders).send(signinPage({ next: localPath(next) }));
      }
      const { caller, headers } = request;
      const session = await failedSignins.guard(caller.source, () =>
        operations.signin.redeem(caller, token, headers['user-agent'] ?? null),
      );
      return reply.header('set-cookie', sessionCookieOf(session)).redirect(localPath(next), 303);
    },
  );
  app.post(
    '/signin',
    {
      config: { open },
      bodyLimit: formBytesMax,
      errorHandler: errorHandler((reply, error, { body }) => {
        // The form as it was sent, when it was one: checked against the schema or not.
        const { name, next } = (body ?? {}) as Partial<Record<string, string>>;
        const shown = { next: localPath(next), error, ...(name !== undefined && { name }) };
        reply.headers(formHeaders).send(signinPage(shown));
      }),
      schema: {
        hide,
        body: SigninForm,
      },
    },
    async (request, reply) => {
      refuseOtherOrigin(request.raw);
      const { name, password, remember, next } = request.body;
      const wanted = { name: name.trim().toLowerCase(), password, remember: remember === 'yes' };
      const session = await signIn(request, operations, signinGuard, wanted);
      return reply.header('set-cookie', sessionCookieOf(session)).redirect(localPath(next), 303);
    },
  );
  const schema = { hide, needs: 'viewer' } as const;
  app.post('/signout', { bodyLimit: formBytesMax, schema }, async (request, reply) => {
    await signOut(request, operations);
    return reply.header('set-cookie', endedSessionCookie).redirect('/signin', 303);
  });
}

/** The Set-Cookie header that signs a browser in for as long as its session lasts. */
function sessionCookieOf({
  secret,
  record,
}: {
  readonly secret: string;
  readonly record: { readonly createdAt: number; readonly expiresAt: number };
}): string {
  return sessionCookie(secret, record.expiresAt - record.createdAt);
}

/** The secret is URL-safe and needs no quoting. */
function sessionCookie(secret: string, lifeMs: number): string {
  return `${sessionCookieName}=${secret}; Max-Age=${Math.floor(lifeMs / 1000)}; Path=/; HttpOnly; Secure; SameSite=Strict`;
}

/** The Set-Cookie header that signs it out. */
const endedSessionCookie = sessionCookie('', 0);

/** Signs in by name and password, as often as the guard lets it be tried. Rejects like `signIn`. */
async function signIn(
  request: FastifyRequest,
  { signin }: Operations,
  guard: SigninGuard,
  credentials: Credentials,
) {
  const { caller } = request;
  const account = credentials.name;
  const address = caller.source;
  const isKnownThere = signin.isSignedInFrom(account, address);
  return await guard.attempt({ account, address, isKnownThere }, () =>
    signin.signIn(caller, credentials, request.headers['user-agent'] ?? null),
  );
}

/** Signs out the browser that asks. Rejects with NOT_FOUND when no session does. */
async function signOut({ caller }: FastifyRequest, operations: Operations) {
  const id = sessionIdOf(caller) ?? 'the one that asks';
  return await operations.answers.ask('DELETE /sessions/:id', { id }, askedBy(caller));
}
