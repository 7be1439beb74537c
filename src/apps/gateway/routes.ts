/** The console page that signs a browser in to a service. */
import { sessionIdOf } from '../../cluster/accounts/controller/sessions.ts';
import { Type } from '../../lib/schema.ts';
import { pageHeaders } from '../../platform/http/browser-security.ts';
import { type ErrorSender, errorHandler } from '../../platform/http/error-handler.ts';
import {
  errorPage,
  localPath,
  localPathLengthMax,
  redirectPage,
  sessionProofPage,
} from '../../platform/http/page.ts';
import type { RouteContext } from '../../platform/http/route-context.ts';
import type { ServiceAccess } from './controller/access.ts';
import { ticketPath } from './model/access.ts';

const TicketQuery = Type.Object({
  host: Type.String({ maxLength: 260 }),
  state: Type.String({ pattern: '^[\\w-]{43}$' }),
  next: Type.Optional(Type.String({ maxLength: localPathLengthMax })),
  repeated: Type.Optional(Type.String({ maxLength: 8 })),
});
const repeated = '&repeated=yes';
const title = 'Signing in to the service';

export function addGatewayRoutes(
  { pages }: RouteContext,
  { access }: { readonly access: ServiceAccess },
): void {
  const schema = { hide: true, needs: 'guest', querystring: TicketQuery } as const;
  pages((scope) =>
    scope.get(
      ticketPath,
      { schema, errorHandler: errorHandler(sendSigninOrError) },
      async ({ query: { host, state, next }, caller }, reply) => {
        const sessionId = sessionIdOf(caller) ?? '';
        const url = access.callbackUrl(sessionId, { host, state, next: localPath(next) });
        // Continue from a page instead of an HTTP redirect, which the sign-in form's `form-action`
        // policy would block.
        return reply.headers(pageHeaders).send(redirectPage(title, url));
      },
    ),
  );
}

const sendSigninOrError: ErrorSender = (reply, error, { url }) => {
  if (error.code !== 'UNAUTHENTICATED')
    return void reply.headers(pageHeaders).send(errorPage(error));
  // A browser that comes from a service sends neither half of its session. A page of this site therefore
  // repeats the request once.
  const [first = ''] = url.split(repeated, 1);
  if (first !== url) reply.redirect(`/signin?next=${encodeURIComponent(localPath(first))}`, 303);
  else
    reply
      .code(200)
      .headers(pageHeaders)
      .send(sessionProofPage(title, localPath(url + repeated)));
};
