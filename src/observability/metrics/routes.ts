/** The Prometheus `/metrics` route, and the request metrics of the API server. */
import type { FastifyRequest } from 'fastify';
import type { App } from '../../platform/http/app-types.ts';
import { contentResponses, routeMetadata } from '../../platform/http/route-schema.ts';
import type { PrometheusOperations } from './controller.ts';
import { exposition, expositionType, Histogram, type Sample } from './model.ts';

/**
 * Upper bounds of the request duration buckets, in seconds. Requests range from milliseconds for a
 * task submission to minutes for an upload.
 */
const bounds = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10];

interface RouteMetrics {
  readonly method: string;
  readonly route: string;
  readonly duration: Histogram;
  /** Response counts by status class, such as `2xx`. */
  readonly responseCounts: Map<string, number>;
}

/** Counts and times an API server's requests by route pattern, which bounds label cardinality. */
export class RequestMetrics {
  /** Keyed by method and route pattern. */
  readonly #routes = new Map<string, RouteMetrics>();

  /** Records the requests of all routes that are added to the app afterwards. */
  constructor(app: App) {
    // Streaming routes bypass this hook with Fastify's `reply.hijack()`, so they are counted but
    // not timed.
    app.addHook('onSend', (request, reply, _payload, done) => {
      this.#of(request).duration.observe(reply.elapsedTime / 1000);
      done();
    });
    app.addHook('onResponse', (request, reply, done) => {
      const { responseCounts: answers } = this.#of(request);
      const status = `${Math.floor(reply.statusCode / 100)}xx`;
      answers.set(status, (answers.get(status) ?? 0) + 1);
      done();
    });
  }

  samples(): readonly Sample[] {
    return [...this.#routes.values()].flatMap(
      ({ method, route, duration, responseCounts: answers }) => [
        ...[...answers].map(([status, value]): Sample => {
          return { name: 'muster_http_requests_total', value, labels: { method, route, status } };
        }),
        {
          name: 'muster_http_request_duration_seconds',
          value: duration.value,
          labels: { method, route },
        },
      ],
    );
  }

  /**
   * Returns the metrics of the request's route. Requests that match no route share one series, so
   * that clients cannot create label values.
   */
  #of(request: FastifyRequest): RouteMetrics {
    const method = request.is404 ? 'any' : request.method;
    const route = request.routeOptions.url ?? 'none';
    const key = `${method} ${route}`;
    let metrics = this.#routes.get(key);
    if (!metrics) {
      metrics = { method, route, duration: new Histogram(bounds), responseCounts: new Map() };
      this.#routes.set(key, metrics);
    }
    return metrics;
  }
}

export interface MetricsRoutesDeps {
  readonly prometheus: PrometheusOperations;
  readonly requests: RequestMetrics;
}

/** Returns all metrics in Prometheus's text format. */
export async function metricsText({ prometheus, requests }: MetricsRoutesDeps): Promise<string> {
  return exposition([...(await prometheus.samples()), ...requests.samples()]);
}

/** Registers `/metrics`. See docs/reference/metrics.md. */
export function metricsRoutes(app: App, deps: MetricsRoutesDeps) {
  app.get(
    '/metrics',
    {
      schema: {
        ...routeMetadata('metrics', 'Get cluster metrics in Prometheus format', 'viewer'),
        response: contentResponses('Prometheus text format 0.0.4', expositionType),
      },
    },
    async (_request, reply) => reply.type(expositionType).send(await metricsText(deps)),
  );
}
