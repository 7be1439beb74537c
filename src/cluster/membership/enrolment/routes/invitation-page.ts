/** The page behind the link of an invitation, on which a user chooses a password and is signed in. */
import { errorMeanings, MusterError } from '../../../../lib/errors.ts';
import { Type } from '../../../../lib/schema.ts';
import type { App } from '../../../../platform/http/app-types.ts';
import {
  formHeaders,
  pageHeaders,
  rejectCrossOrigin,
} from '../../../../platform/http/browser-security.ts';
import { errorHandler } from '../../../../platform/http/error-handler.ts';
import { errorPage, html, page } from '../../../../platform/http/page.ts';
import { acceptForms } from '../../../../platform/http/read-body.ts';
import { platformLimits } from '../../../../platform/limits.ts';
import type { SigninOperations } from '../../../accounts/controller/signin.ts';
import { accountLimits } from '../../../accounts/limits.ts';
import { sendSession } from '../../../accounts/routes/session-cookie.ts';
import type { Invitations, LinkTerms } from '../controller/invitations.ts';

/** Runs work that checks a join code or its id, and throttles and audits failures. */
export type CodeGuard = <Result>(source: string, work: () => Promise<Result>) => Promise<Result>;

const Token = Type.String({ pattern: '^[0-9a-f]{1,64}$' });
const Password = Type.String({ maxLength: 4 * platformLimits.passwordLengthMax });
const LinkQuery = Type.Object({ token: Token });
const PasswordForm = Type.Object({ token: Token, password: Password, repeated: Password });
const formBytesMax = 16 << 10;

/** Only the form's submission uses the invitation, because chat programs fetch links to preview them. */
export function invitationPages(
  app: App,
  invitations: Invitations,
  signin: SigninOperations,
  guardCode: CodeGuard,
): void {
  acceptForms(app);
  const options = {
    config: { open: true },
    errorHandler: errorHandler((reply, error) => {
      const render = error.code === 'UNAUTHENTICATED' ? invalidLinkPage : errorPage;
      reply.headers(pageHeaders).send(render(error));
    }),
  } as const;
  app.get(
    '/invitation',
    { ...options, schema: { hide: true, querystring: LinkQuery } },
    async ({ caller, query: { token } }, reply) => {
      const terms = await guardCode(caller.source, () => invitations.inspectLink(token));
      return reply.headers(formHeaders).send(formPage(token, terms));
    },
  );
  app.post(
    '/invitation',
    { ...options, bodyLimit: formBytesMax, schema: { hide: true, body: PasswordForm } },
    async ({ raw, caller, headers, body: { token, password, repeated } }, reply) => {
      rejectCrossOrigin(raw);
      const signIn = (name: string) =>
        signin.signIn(caller, { name, password, remember: false }, headers['user-agent'] ?? null);
      // After a double click, the browser shows only the second response. The password proves that the
      // same person has used the link.
      const signInAgain = async () => {
        const user = await invitations.userOfUsedLink(token);
        return user === undefined ? undefined : await signIn(user).catch(() => undefined);
      };
      const earlier = await signInAgain();
      if (earlier) return sendSession(reply, earlier, '/');
      let terms: LinkTerms | undefined;
      try {
        terms = await guardCode(caller.source, () => invitations.inspectLink(token));
        if (password !== repeated)
          throw new MusterError('INVALID_ARGUMENT', 'the passwords do not match');
        await invitations.acceptLink(token, password, caller.source);
      } catch (error) {
        if (terms && error instanceof MusterError && error.code === 'INVALID_ARGUMENT') {
          reply.statusCode = errorMeanings[error.code].httpStatus;
          return reply.headers(formHeaders).send(formPage(token, terms, error));
        }
        // The first request may have finished in the meantime.
        const session = terms && (await signInAgain());
        if (session === undefined) throw error;
        return sendSession(reply, session, '/');
      }
      return sendSession(reply, await signIn(terms.user), '/');
    },
  );
}

function formPage(token: string, { cluster, user, role }: LinkTerms, error?: MusterError): string {
  const { passwordLengthMin: min } = accountLimits;
  const attributes = html`type="password" autocomplete="new-password" minlength="${min}" maxlength="${platformLimits.passwordLengthMax}" required`;
  const content = html`<main class="signin">
<h1>Welcome to Muster</h1>
<p>You are invited to the cluster <b>${cluster}</b> with the role <b>${role}</b>.
Choose a password of at least ${min} characters. You will sign in with this name and password from now on.</p>
${error ? html`<p role="alert" class="danger">Try again: ${error.message}.</p>` : ''}
<form method="post" action="/invitation">
<input type="hidden" name="token" value="${token}">
<p><label for="name">Name</label>
<input id="name" value="${user}" autocomplete="username" readonly></p>
<p><label for="password">New password</label>
<input id="password" name="password" ${attributes} autofocus></p>
<p><label for="repeated">Confirm password</label>
<input id="repeated" name="repeated" ${attributes}></p>
<p><button type="submit">Accept invitation</button></p>
</form>
<p class="muted">Does your browser show a certificate warning? <a href="/trust">Trust the cluster CA</a>.</p>
</main>`;
  return page('Invitation · Muster', content);
}

function invalidLinkPage({ details }: MusterError): string {
  const content = html`<main class="signin">
<h1>This invitation is no longer valid</h1>
<p>${details ? `It was ${details}. If that was not you, contact the person who invited you.` : 'It may have expired or been revoked.'}</p>
<p>If you already have a password, <a href="/signin">sign in</a>. Otherwise, ask an admin for a new invitation.</p>
</main>`;
  return page('Invitation · Muster', content);
}
