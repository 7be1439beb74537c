import type { Operations } from '../../daemon/controller/operations.ts';
import { limits } from '../../lib/limits.ts';
import { Count, Type } from '../../lib/schema.ts';
import { knownCaller } from '../../platform/http/api/caller.ts';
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
import {
  cutWithoutRights,
  sendPieces,
  streamingRoutes,
  type Take,
} from '../../platform/http/streams.ts';
import { Sha256 } from '../model/spec.ts';

const OutputParams = Type.Object({
  id: Type.String({ minLength: 1, maxLength: 128 }),
  '*': Type.String({ description: 'path of the file in the work folder' }),
});

export function outputRoutes(app: App, { files }: Operations): void {
  // Of its own: the framework's would read the whole file to throw it away.
  app.head(
    '/tasks/:id/outputs/*',
    {
      schema: {
        ...about('files', 'Is there this output file?', 'viewer'),
        params: OutputParams,
        response: answersContent('there is; content-length tells its size', octets),
      },
    },
    async (request, reply) => {
      const { id, '*': path } = request.params;
      const file = await files.openOutput(knownCaller(request.caller), id, path);
      file.stream.destroy();
      return reply.header('content-length', file.sizeBytes).type(octets).send();
    },
  );
  app.get(
    '/tasks/:id/outputs/*',
    {
      schema: {
        ...about('files', 'Download an output file of a task', 'viewer'),
        params: OutputParams,
        response: answersContent('its bytes', octets),
      },
    },
    async (request, reply) => {
      const { id, '*': path } = request.params;
      const file = await files.openOutput(knownCaller(request.caller), id, path);
      cutWithoutRights(reply);
      return (
        reply
          .header('content-length', file.sizeBytes)
          // A browser saves it instead of showing what a stranger's task wrote.
          .header('content-disposition', 'attachment')
          .type(octets)
          .send(file.stream)
      );
    },
  );
}

const KeptParams = Type.Object({
  id: Type.String({ minLength: 1, maxLength: 128 }),
  '*': Type.String({
    minLength: 1,
    maxLength: limits.pathLengthMax,
    description: 'path of the file in the work folder',
  }),
});
const KeptQuery = Type.Object(
  {
    archive: Type.Boolean({
      default: false,
      description: 'a tar archive of all files that match the path, in which * and ? may stand',
    }),
  },
  closed,
);

/** What a task left on its node, because output files could not be stored. */
export function keptRoutes(app: App, { files }: Operations, stopping: AbortSignal): void {
  app.get(
    '/tasks/:id/retained-files/*',
    {
      schema: {
        ...about('files', 'Download a file that a task left on its node', 'owner'),
        params: KeptParams,
        querystring: KeptQuery,
        response: answersContent('its bytes', octets, 'application/x-tar'),
      },
    },
    async (request, reply) => {
      const { id, '*': path } = request.params;
      const { archive: packed } = request.query;
      const file = await files.openKept(knownCaller(request.caller), id, { path, packed });
      // A browser saves it instead of showing what a stranger's task wrote.
      const disposition = packed ? `attachment; filename="${id}.tar"` : 'attachment';
      const headers = {
        'content-length': file.sizeBytes,
        'content-type': packed ? 'application/x-tar' : octets,
        'content-disposition': disposition,
      };
      return await sendPieces(reply, headers, (take, life) => file.read(take, life), stopping);
    },
  );
}

/** All results of a group. */
export function groupArchiveRoutes(app: App, { groups }: Operations, stopping: AbortSignal): void {
  const type = 'application/zip';
  app.get(
    '/groups/:id/archive',
    {
      schema: {
        ...about(
          'tasks',
          'Download all results of a group',
          'viewer',
          'A ZIP archive with a folder for each element: its files, and what it wrote. `MISSING.txt` in it says what is not there, and why.',
        ),
        params: IdParams,
        response: answersContent('the archive', type),
      },
    },
    async (request, reply) => {
      const archive = groups.openArchive(knownCaller(request.caller), request.params.id);
      const headers = {
        'content-type': type,
        'content-disposition': `attachment; filename="${archive.name}"`,
      };
      const read = (take: Take, life: AbortSignal) => archive.read({ take, life });
      return await sendPieces(reply, headers, read, stopping);
    },
  );
}

const BlobParams = Type.Object({ sha256: Sha256 });

/** Files by the hash of their content. */
export function blobRoutes(app: App, { files }: Operations): void {
  app.head(
    '/blobs/:sha256',
    {
      schema: {
        ...about('files', 'Is this file here?', 'submitter or node'),
        params: BlobParams,
        response: answersContent('it is; content-length tells its size', octets),
      },
    },
    async (request, reply) => {
      const sizeBytes = await files.blobSize(knownCaller(request.caller), request.params.sha256);
      return reply.header('content-length', sizeBytes).type(octets).send();
    },
  );
  app.get(
    '/blobs/:sha256',
    {
      schema: {
        ...about('files', 'Download a file', 'operator or node'),
        params: BlobParams,
        response: answersContent('its bytes', octets),
      },
    },
    async (request, reply) => {
      const blob = await files.openBlob(request.params.sha256);
      cutWithoutRights(reply);
      return reply.header('content-length', blob.sizeBytes).type(octets).send(blob.stream);
    },
  );
  streamingRoutes(app, (scope) => {
    scope.put(
      '/blobs/:sha256',
      {
        schema: {
          ...about(
            'files',
            'Upload a file',
            'submitter or node',
            'The hash is verified; when the file is here already, what is sent is not looked at.',
          ),
          params: BlobParams,
          querystring: Type.Object({ task: Type.Optional(Type.String({ maxLength: 64 })) }),
          body: uploadBody,
          response: {
            ...answers(201, Type.Object({ size_bytes: Count })),
            ...answers(200, Type.Object({ size_bytes: Count })),
          },
        },
      },
      async (request, reply) => {
        const content = request.raw;
        const stored = await files.storeBlob(
          knownCaller(request.caller),
          request.params.sha256,
          content,
          request.query.task,
        );
        reply.statusCode = stored.created ? 201 : 200;
        return success(request, { size_bytes: stored.sizeBytes });
      },
    );
  });
}
