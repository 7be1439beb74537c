/** The route with which `muster login` exchanges a password for a login. */

import { Type } from '../../../lib/schema.ts';
import { closed, refTo } from '../../../platform/http/api/endpoint.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { rejectCrossOrigin } from '../../../platform/http/browser-security.ts';
import { success } from '../../../platform/http/envelope.ts';
import { jsonResponses, routeMetadata } from '../../../platform/http/route-schema.ts';
import type { SigninGuard } from '../../../platform/http/signin-throttle.ts';
import { platformLimits } from '../../../platform/limits.ts';
import { deviceFields, Login } from '../api/logins.ts';
import type { SigninOperations } from '../controller/signin.ts';

const schema = {
  ...routeMetadata('logins', 'Create a login with name and password', 'public'),
  body: Type.Object(
    {
      user: Type.String({ maxLength: 64 }),
      password: Type.String({ maxLength: 4 * platformLimits.passwordLengthMax }),
      ...deviceFields,
    },
    closed,
  ),
  response: jsonResponses(201, refTo(Login)),
};

export function loginRoute(app: App, signin: SigninOperations, guard: SigninGuard): void {
  app.post('/login', { config: { open: true }, schema }, async (request, reply) => {
    rejectCrossOrigin(request.raw);
    const { caller } = request;
    const { user, password, device, node_id: nodeId } = request.body;
    const isKnownAddress = signin.isSignedInFrom(user, caller.source);
    const login = await guard.attempt(
      { account: user, address: caller.source, isKnownAddress },
      () => signin.signInDevice(caller, { user, password, device, nodeId }),
    );
    reply.statusCode = 201;
    return success(request, login);
  });
}
