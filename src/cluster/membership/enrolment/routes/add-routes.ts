/**
 * HTTP routes for enrolment: joining, certificate renewal and downloads of the Muster executable.
 */

import type { FastifyReply } from 'fastify';
import {
  JoinByApproval,
  JoinByCode,
  JoinPoll,
  JoinReveal,
  NodeRenewal,
  NodeRenewed,
} from '../../../../domain/cluster/join-messages.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { executableFileName } from '../../../../lib/executable.ts';
import { withDefaultPort } from '../../../../lib/ip-address.ts';
import type { ExecutableFile } from '../../../../lib/ports/process.ts';
import { Type } from '../../../../lib/schema.ts';
import { closed, refTo } from '../../../../platform/http/api/endpoint.ts';
import type { App } from '../../../../platform/http/app-types.ts';
import { success } from '../../../../platform/http/envelope.ts';
import type { RouteContext } from '../../../../platform/http/route-context.ts';
import {
  contentResponses,
  IdParams,
  jsonResponses,
  octetStreamType,
  routeMetadata,
} from '../../../../platform/http/route-schema.ts';
import type { FailedSignins } from '../../../../platform/http/signin-throttle.ts';
import { abortOnPermissionLoss } from '../../../../platform/http/streams.ts';
import { Login } from '../../../accounts/api/logins.ts';
import type { SigninOperations } from '../../../accounts/controller/signin.ts';
import { PlatformField } from '../../../install/api.ts';
import { installScript } from '../../../install/controller/invitation-commands.ts';
import type { ExecutableOperations } from '../../../install/controller/operations.ts';
import { JoinOfferSchema, JoinProgressSchema, JoinResponseSchema, LoginByCode } from '../api.ts';
import type { Invitations } from '../controller/invitations.ts';
import type { JoinOperations } from '../controller/operations.ts';
import type { enrolmentModule } from '../controller-module.ts';
import { type CodeGuard, invitationPages } from './invitation-page.ts';

/** Adds the hand-written routes of enrolment. */
export function addEnrolmentRoutes(
  { app, api, pages, failedSignins }: RouteContext,
  { join, invitations }: ReturnType<typeof enrolmentModule>,
  programs: ExecutableOperations,
  signin: SigninOperations,
): void {
  const guardCode: CodeGuard = (source, work) =>
    failedSignins.guard(source, () =>
      work().catch((error: unknown) => {
        if (error instanceof MusterError && error.code === 'UNAUTHENTICATED')
          void signin.recordInvalidCredential(source, 'code');
        throw error;
      }),
    );
  api((scope) => {
    renewalRoute(scope, join, failedSignins);
    joinRoutes(scope, join, guardCode);
    routesForNodes(scope, programs);
    routesForInvited(scope, invitations, guardCode);
  });
  pages((scope) => invitationPages(scope, invitations, signin, guardCode));
  app.get(
    '/i',
    {
      config: { open: true },
      schema: {
        ...routeMetadata(
          'joining',
          'Get the script that installs Muster for an invitation',
          'public',
        ),
        response: contentResponses('A POSIX shell script', plainText),
      },
    },
    async ({ host }, reply) =>
      reply.type(plainText).send(installScript(withDefaultPort(host, 443))),
  );
  app.get(
    '/internal/executables/:platform',
    {
      schema: {
        ...routeMetadata('internal', 'Download the executable for a remote upgrade', 'node'),
        params: PlatformParams,
        response: contentResponses('The executable', octetStreamType),
      },
    },
    async ({ params: { platform } }, reply) =>
      sendFile(reply, await programs.file(platform), executableFileName(platform)),
  );
}

/** Registers the public routes for machines that have not joined yet. */
function joinRoutes(app: App, join: JoinOperations, guardCode: CodeGuard): void {
  app.post(
    '/join/redeem',
    {
      config: { open: true },
      schema: {
        ...routeMetadata('joining', 'Join with a join code', 'public'),
        body: JoinByCode,
        response: jsonResponses(200, refTo(JoinResponseSchema)),
      },
    },
    async (request) => {
      const { caller, body } = request;
      const work = () => join.redeem(caller, body);
      return success(request, await guardCode(caller.source, work));
    },
  );
  app.post(
    '/join/requests',
    {
      config: { open: true },
      schema: {
        ...routeMetadata('joining', 'Request to join by approval', 'public'),
        body: JoinByApproval,
        response: jsonResponses(201, refTo(JoinOfferSchema)),
      },
    },
    async (request, reply) => {
      reply.statusCode = 201;
      return success(request, await join.open(request.caller, request.body));
    },
  );
  app.post(
    '/join/requests/:id/reveal',
    {
      config: { open: true },
      schema: {
        ...routeMetadata('joining', 'Reveal the committed value of a join request', 'public'),
        params: IdParams,
        body: JoinReveal,
        response: jsonResponses(200, Type.Object({})),
      },
    },
    async (request) => {
      join.reveal(request.params.id, request.body);
      return success(request, {});
    },
  );
  app.post(
    '/join/requests/:id/poll',
    {
      config: { open: true },
      schema: {
        ...routeMetadata(
          'joining',
          'Poll a join request',
          'public',
          'Long poll that waits for the decision.',
        ),
        params: IdParams,
        body: JoinPoll,
        response: jsonResponses(200, refTo(JoinProgressSchema)),
      },
    },
    async (request) => success(request, await join.poll(request.params.id, request.body)),
  );
}

function renewalRoute(app: App, join: JoinOperations, failedSignins: FailedSignins): void {
  app.post(
    '/join/renew',
    {
      config: { open: true },
      schema: {
        ...routeMetadata(
          'joining',
          'Renew a node certificate',
          'public',
          'For a node that cannot connect because its certificate is invalid. Authenticates by identity key.',
        ),
        body: NodeRenewal,
        response: jsonResponses(200, NodeRenewed),
      },
    },
    async (request) => {
      const { caller, body } = request;
      return success(request, await failedSignins.guard(caller.source, () => join.renew(body)));
    },
  );
}

const plainText = 'text/plain; charset=utf-8';
const PlatformParams = Type.Object({ platform: PlatformField });
const Invitation = Type.Object(
  {
    invitation: Type.String({
      pattern: '^[0-9a-f]{10}$',
      description: 'ID of an active join code',
    }),
  },
  closed,
);

function routesForNodes(app: App, programs: ExecutableOperations): void {
  app.get(
    '/executables/:platform/file',
    {
      schema: {
        ...routeMetadata('nodes', 'Download the Muster executable for a platform', 'authenticated'),
        params: PlatformParams,
        response: contentResponses('The executable', octetStreamType),
      },
    },
    async (request, reply) => {
      const { platform } = request.params;
      const file = await programs.file(platform);
      abortOnPermissionLoss(reply);
      return sendFile(reply, file, executableFileName(platform));
    },
  );
}

function routesForInvited(app: App, invitations: Invitations, guardCode: CodeGuard): void {
  app.post(
    '/join/login',
    {
      config: { open: true },
      schema: {
        ...routeMetadata('joining', 'Exchange an invitation for a login', 'public'),
        body: LoginByCode,
        response: jsonResponses(200, refTo(Login)),
      },
    },
    async (request) => {
      const { source } = request.caller;
      return success(
        request,
        await guardCode(source, () => invitations.signIn(request.body, source)),
      );
    },
  );
  app.get(
    '/join/executables/:platform',
    {
      config: { open: true },
      schema: {
        ...routeMetadata(
          'joining',
          'Get the checksum of the executable for a joining machine',
          'public',
          'Used by the install script. Returns a proof that the invitee can verify, followed by `building`, `error` and a message, or `ready`, the SHA-256 and the terms of the invitation.',
        ),
        params: PlatformParams,
        querystring: Invitation,
        response: contentResponses('One line of text', plainText),
      },
    },
    async (request, reply) => {
      const { caller, params, query } = request;
      const line = await guardCode(caller.source, () =>
        invitations.offer(query.invitation, params.platform),
      );
      return reply.type(plainText).send(`${line}\n`);
    },
  );
  app.get(
    '/join/executables/:platform/file',
    {
      config: { open: true },
      schema: {
        ...routeMetadata('joining', 'Download the executable for a joining machine', 'public'),
        params: PlatformParams,
        querystring: Invitation,
        response: contentResponses('The executable', octetStreamType),
      },
    },
    async (request, reply) => {
      const { caller, params, query } = request;
      const work = () => invitations.executable(query.invitation, params.platform);
      const file = await guardCode(caller.source, work);
      return sendFile(reply, file, executableFileName(params.platform));
    },
  );
}

function sendFile(reply: FastifyReply, file: ExecutableFile, name: string): FastifyReply {
  return reply
    .header('content-length', file.sizeBytes)
    .header('content-disposition', `attachment; filename="${name}"`)
    .type(octetStreamType)
    .send(file.open());
}
