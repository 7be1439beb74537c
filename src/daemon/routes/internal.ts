import { imageHeaders } from '../../drivers/images/model/reference.ts';
import { Count, Type } from '../../lib/schema.ts';
import { closed } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { success } from '../../platform/http/envelope.ts';
import {
  about,
  answers,
  answersContent,
  IdParams,
  octets,
  uploadBody,
} from '../../platform/http/route-schema.ts';
import { lifeOf, sendPieces, streamingRoutes, type Take } from '../../platform/http/streams.ts';
import type { Operations } from '../controller/operations.ts';

const StreamQuery = Type.Object({ offset_bytes: Type.Integer({ minimum: 0, default: 0 }) }, closed);
const AttemptQuery = Type.Object({ attempt: Type.Integer({ minimum: 1 }) }, closed);

/** What nodes call in the course of their work. */
export function internalRoutes(app: App, operations: Operations, stopping: AbortSignal): void {
  streamingRoutes(app, (scope) => {
    scope.post(
      '/internal/streams/:id',
      {
        schema: {
          ...about('internal', 'Send output that the controller asked for', 'node'),
          params: IdParams,
          querystring: StreamQuery,
          body: uploadBody,
          response: answers(200, Type.Object({})),
        },
      },
      async (request) => {
        const body = request.raw;
        const { caller, params, query } = request;
        await operations.logs.deliver(caller, params.id, { body, offsetBytes: query.offset_bytes });
        return success(request, {});
      },
    );
  });
  streamingRoutes(app, (scope) => {
    scope.post(
      '/internal/leave',
      {
        schema: {
          ...about('internal', 'Leave the cluster for good', 'node'),
          response: answers(200, Type.Object({})),
        },
      },
      async (request) => {
        await operations.leave(request.caller);
        return success(request, {});
      },
    );
  });
  app.get(
    '/internal/controller',
    {
      schema: {
        ...about('internal', 'Which start of the controller is this?', 'node'),
        response: answers(200, Type.Object({ boot: Type.String(), uptime_ms: Count })),
      },
    },
    async (request) => success(request, operations.running()),
  );
  stdinRoute(app, operations, stopping);
  imageRoute(app, operations, stopping);
}

function imageRoute(app: App, operations: Operations, stopping: AbortSignal): void {
  app.get(
    '/internal/tasks/:id/image',
    {
      exposeHeadRoute: false,
      schema: {
        ...about('internal', 'Read the image of an attempt from a node that has it', 'node'),
        params: IdParams,
        querystring: AttemptQuery,
        response: answersContent('an archive, as `docker save` writes it', octets),
      },
    },
    async (request, reply) => {
      const { caller, params, query } = request;
      const image = await operations.images.open(caller, params.id, query.attempt);
      const headers = {
        [imageHeaders.digest]: image.digest,
        [imageHeaders.node]: image.node.name,
        [imageHeaders.size]: image.sizeBytes,
        'content-type': octets,
      };
      return await sendPieces(reply, headers, (...to) => image.send(...to), stopping, true);
    },
  );
}

function stdinRoute(app: App, operations: Operations, stopping: AbortSignal): void {
  app.get(
    '/internal/tasks/:id/stdin',
    {
      exposeHeadRoute: false,
      schema: {
        ...about('internal', 'Read the standard input of a running attempt', 'node'),
        params: IdParams,
        querystring: AttemptQuery,
        response: answersContent('its bytes as they come; the end is the end of input', octets),
      },
    },
    async (request, reply) => {
      const { caller, params, query } = request;
      const life = lifeOf(reply, stopping);
      const pieces = await operations.files.readStdin(caller, params.id, query.attempt, life);
      const read = async (take: Take) => {
        for await (const piece of pieces) await take(piece);
      };
      return await sendPieces(reply, { 'content-type': octets }, read, stopping, true);
    },
  );
}
