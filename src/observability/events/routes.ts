import { Type } from '../../lib/schema.ts';
import { knownCaller } from '../../platform/http/api/caller.ts';
import { closed } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { lastIdOf, liveFields } from '../../platform/http/live-stream.ts';
import { about, answersContent } from '../../platform/http/route-schema.ts';
import { keepOpen, lifeOf, SseStream } from '../../platform/http/streams.ts';
import { EventKind } from './api.ts';
import type { EventOperations, FollowedView } from './controller.ts';

const FollowQuery = Type.Object({ ...liveFields, kind: Type.Optional(EventKind) }, closed);

/** `/stream/events`: what happens, as it happens. */
export function eventStream(app: App, events: EventOperations, stopping: AbortSignal): void {
  app.get(
    '/stream/events',
    {
      schema: {
        ...about(
          'cluster',
          'Follow what happens',
          'viewer',
          'Server-sent events `event`; with `Last-Event-ID` those that were missed come first. `gap`: some before the next one are gone.',
        ),
        querystring: FollowQuery,
        response: answersContent('events', 'text/event-stream'),
      },
    },
    async (request, reply) => {
      const lastId = lastIdOf(request);
      const { kind: wanted, limit = Number.POSITIVE_INFINITY } = request.query;
      const enough = new AbortController();
      const life = AbortSignal.any([lifeOf(reply, stopping), enough.signal]);
      const sse = new SseStream(reply, life);
      let left = limit;
      const follower = {
        begun: () => {
          keepOpen(request.raw);
          sse.open();
          if (left === 0) enough.abort();
        },
        emit: async (followed: FollowedView) => {
          if (followed.type === 'gap') return await sse.send('gap', {});
          await sse.send('event', followed.event, followed.event.id);
          left -= 1;
          if (left === 0) enough.abort();
        },
      };
      try {
        await events.follow(knownCaller(request.caller), { lastId, kind: wanted }, follower, life);
      } catch (error) {
        if (!sse.isStarted) throw error;
      }
      sse.end();
      return reply;
    },
  );
}
