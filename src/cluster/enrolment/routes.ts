import type { FastifyReply } from 'fastify';
import type { Operations } from '../../daemon/controller/operations.ts';
import { PlatformField } from '../../install/api.ts';
import { installScript } from '../../install/controller.ts';
import { MusterError } from '../../lib/errors.ts';
import { programName } from '../../lib/executable.ts';
import type { ProgramFile } from '../../lib/ports/process.ts';
import { Type } from '../../lib/schema.ts';
import { closed, refTo } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { success } from '../../platform/http/envelope.ts';
import {
  about,
  answers,
  answersContent,
  IdParams,
  octets,
} from '../../platform/http/route-schema.ts';
import type { FailedSignins } from '../../platform/http/signin-throttle.ts';
import { cutWithoutRights } from '../../platform/http/streams.ts';
import { JoinAnswerSchema, JoinOfferSchema, JoinProgressSchema } from './api.ts';
import {
  JoinByApproval,
  JoinByCode,
  JoinPoll,
  JoinReveal,
  MemberRenewal,
  MemberRenewed,
} from './model/join-messages.ts';

/** What a machine calls that is no member yet, or cannot show it any more. */
export function joinRoutes(app: App, operations: Operations, failedSignins: FailedSignins): void {
  const { join } = operations;
  renewalRoute(app, operations, failedSignins);
  app.post(
    '/join/redeem',
    {
      config: { open: true },
      schema: {
        ...about('joining', 'Join with a join code', 'public'),
        body: JoinByCode,
        response: answers(200, refTo(JoinAnswerSchema)),
      },
    },
    async (request) => {
      const { caller, body } = request;
      const work = () => join.redeem(caller, body);
      return success(request, await failedSignins.guard(caller.source, work));
    },
  );
  app.post(
    '/join/requests',
    {
      config: { open: true },
      schema: {
        ...about('joining', 'Ask to join by approval', 'public'),
        body: JoinByApproval,
        response: answers(201, refTo(JoinOfferSchema)),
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
        ...about('joining', 'Open the commitment of a request', 'public'),
        params: IdParams,
        body: JoinReveal,
        response: answers(200, Type.Object({})),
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
        ...about('joining', 'Ask how a request was decided', 'public', 'Waits for the decision.'),
        params: IdParams,
        body: JoinPoll,
        response: answers(200, refTo(JoinProgressSchema)),
      },
    },
    async (request) => success(request, await join.poll(request.params.id, request.body)),
  );
}

function renewalRoute(app: App, { join }: Operations, failedSignins: FailedSignins): void {
  app.post(
    '/join/renew',
    {
      config: { open: true },
      schema: {
        ...about(
          'joining',
          'Renew the certificate of a member',
          'public',
          'For one that has no link, since its certificate does not hold: its identity key proves who it is.',
        ),
        body: MemberRenewal,
        response: answers(200, MemberRenewed),
      },
    },
    async (request) => {
      const { caller, body } = request;
      return success(request, await failedSignins.guard(caller.source, () => join.renew(body)));
    },
  );
}

const plain = 'text/plain; charset=utf-8';
const PlatformParams = Type.Object({ platform: PlatformField });
const Invitation = Type.Object(
  {
    invitation: Type.String({
      pattern: '^[0-9a-f]{10}$',
      description: 'id of a join code that is open',
    }),
  },
  closed,
);

/** Muster itself, for the machines of the cluster and for those that are invited. */
export function programRoutes(app: App, operations: Operations): void {
  routesForMembers(app, operations);
  routesForInvited(app, operations);
}

function routesForMembers(app: App, { programs }: Operations): void {
  app.get(
    '/executables/:platform/file',
    {
      schema: {
        ...about('nodes', 'Download it', 'viewer'),
        params: PlatformParams,
        response: answersContent('its bytes', octets),
      },
    },
    async (request, reply) => {
      const { platform } = request.params;
      const file = await programs.file(platform);
      cutWithoutRights(reply);
      return sendFile(reply, file, programName(platform));
    },
  );
}

function routesForInvited(app: App, { join }: Operations): void {
  app.get(
    '/join/install.sh',
    {
      config: { open: true },
      schema: {
        ...about('joining', 'What the line of an invitation fetches first', 'public'),
        response: answersContent('a script for sh', plain),
      },
    },
    async (_request, reply) => reply.type(plain).send(installScript),
  );
  app.get(
    '/join/executables/:platform',
    {
      config: { open: true },
      schema: {
        ...about(
          'joining',
          'Which file is Muster for a machine that joins',
          'public',
          'For shells: a line with its SHA-256 and the proof for who has the join code, or `making`, or why not.',
        ),
        params: PlatformParams,
        querystring: Invitation,
        response: answersContent('one line', plain),
      },
    },
    async (request, reply) => {
      const { params, query } = request;
      const line = await join.program(query.invitation, params.platform).then(
        (program) => (program === null ? 'making' : `${program.sha256} ${program.proof}`),
        (error: unknown) => {
          if (!(error instanceof MusterError) || error.code !== 'UNAVAILABLE') throw error;
          // Clients for the shell show no answer that is an error.
          return `cannot: ${error.message} (${error.details}); ${error.suggestion}`;
        },
      );
      return reply.type(plain).send(`${line}\n`);
    },
  );
  app.get(
    '/join/executables/:platform/file',
    {
      config: { open: true },
      schema: {
        ...about('joining', 'Download Muster for a machine that joins', 'public'),
        params: PlatformParams,
        querystring: Invitation,
        response: answersContent('its bytes', octets),
      },
    },
    async (request, reply) => {
      const { params, query } = request;
      const file = await join.openProgram(query.invitation, params.platform);
      return sendFile(reply, file, programName(params.platform));
    },
  );
}

function sendFile(reply: FastifyReply, file: ProgramFile, name: string): FastifyReply {
  return reply
    .header('content-length', file.sizeBytes)
    .header('content-disposition', `attachment; filename="${name}"`)
    .type(octets)
    .send(file.open());
}
