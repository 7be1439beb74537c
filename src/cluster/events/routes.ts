/** The `/stream/events` route, which streams cluster events as server-sent events. */

import { Type } from '../../lib/schema.ts';
import { authenticatedCaller } from '../../platform/http/api/caller.ts';
import { closed } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { lastIdOf, liveFields } from '../../platform/http/live-stream.ts';
import type { RouteContext } from '../../platform/http/route-context.ts';
import { contentResponses, routeMetadata } from '../../platform/http/route-schema.ts';
import { disableIdleTimeout, requestAbortSignal, SseStream } from '../../platform/http/streams.ts';
import { EventKind } from './api.ts';
import type { EventOperations, FollowedView } from './controller.ts';
import type { eventsModule } from './controller-module.ts';

const FollowQuery = Type.Object({ ...liveFields, kind: Type.Optional(EventKind) }, closed);

/** Adds the hand-written routes of the event log. */
export function addEventRoutes(
  { app, stopping }: RouteContext,
  { operations }: ReturnType<typeof eventsModule>,
): void {
  eventStream(app, operations, stopping);
}

/** Registers `/stream/events`. */
function eventStream(app: App, events: EventOperations, stopping: AbortSignal): void {
  app.get(
    '/stream/events',
    {
      schema: {
        ...routeMetadata(
          'cluster',
          'Stream cluster events',
          'viewer',
          'Server-sent events of type `event`. Send `Last-Event-ID` to receive missed events first. ' +
            'A `gap` event means that some earlier events are no longer available. ' +
            'Without `Last-Event-ID`, the stream starts with a `position` event, whose id allows it to be resumed.',
        ),
        querystring: FollowQuery,
        response: contentResponses('Server-sent events', 'text/event-stream'),
      },
    },
    async (request, reply) => {
      const lastId = lastIdOf(request);
      const { kind: kindFilter, limit = Number.POSITIVE_INFINITY } = request.query;
      const limitReached = new AbortController();
      const signal = AbortSignal.any([requestAbortSignal(reply, stopping), limitReached.signal]);
      const sse = new SseStream(reply, signal);
      let remaining = limit;
      const follower = {
        onAccepted: (position: string) => {
          disableIdleTimeout(request.raw);
          sse.open();
          // A failed write also aborts the signal, which ends the stream.
          if (lastId === undefined) sse.send('position', {}, position).catch(() => {});
          if (remaining === 0) limitReached.abort();
        },
        emit: async (followed: FollowedView) => {
          if (followed.type === 'gap') return await sse.send('gap', {});
          await sse.send('event', followed.event, followed.event.id);
          remaining -= 1;
          if (remaining === 0) limitReached.abort();
        },
      };
      try {
        await events.follow(
          authenticatedCaller(request.caller),
          { lastId, kind: kindFilter },
          follower,
          signal,
        );
      } catch (error) {
        if (!sse.isStarted) throw error;
      }
      sse.end();
      return reply;
    },
  );
}
