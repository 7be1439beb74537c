import type { App, Route } from '../../platform/http/app-types.ts';
import type { HttpRequest } from '../../platform/http/request.ts';
import { about, answersContent } from '../../platform/http/route-schema.ts';
import type { PrometheusOperations } from './controller.ts';
import { exposition, expositionType, Histogram, type Sample } from './model/exposition.ts';

/** Seconds: a submission takes milliseconds, an upload minutes. */
const bounds = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10];

interface RouteMetrics {
  readonly method: string;
  readonly route: string;
  readonly duration: Histogram;
  /** By the class of the status: `2xx`. */
  readonly answers: Map<string, number>;
}

/** Counts and times the requests of one door, by route: as many as there are routes, however many ask. */
export class RequestMetrics {
  /** By route, null for all that none serves, and by method. */
  readonly #routes = new Map<Route | null, Map<string, RouteMetrics>>();

  /** Streams that go on for as long as somebody listens are not timed. */
  sent({ method, route, app, startedMs }: HttpRequest): void {
    this.#of(method, route).duration.observe((app.clock.now() - startedMs) / 1000);
  }

  answered({ method, route }: HttpRequest, statusCode: number): void {
    const { answers } = this.#of(method, route);
    const status = `${Math.floor(statusCode / 100)}xx`;
    answers.set(status, (answers.get(status) ?? 0) + 1);
  }

  samples(): readonly Sample[] {
    const all = [...this.#routes.values()].flatMap((methods) => [...methods.values()]);
    return all.flatMap(({ method, route, duration, answers }) => [
      ...[...answers].map(([status, value]): Sample => {
        return { name: 'muster_http_requests_total', value, labels: { method, route, status } };
      }),
      {
        name: 'muster_http_request_duration_seconds',
        value: duration.value,
        labels: { method, route },
      },
    ]);
  }

  /** What no route serves counts together, also its methods. */
  #of(anyMethod: string, served: Route | null): RouteMetrics {
    const method = served === null ? 'any' : anyMethod;
    let methods = this.#routes.get(served);
    if (!methods) {
      methods = new Map();
      this.#routes.set(served, methods);
    }
    let metrics = methods.get(method);
    if (!metrics) {
      const route = served?.url ?? 'none';
      metrics = { method, route, duration: new Histogram(bounds), answers: new Map() };
      methods.set(method, metrics);
    }
    return metrics;
  }
}

interface MetricsRoutesDeps {
  readonly prometheus: PrometheusOperations;
  readonly requests: RequestMetrics;
}

/** `/metrics`, below whatever the app's prefix is: docs/reference/metrics.md. */
export function metricsRoutes(app: App, { prometheus, requests }: MetricsRoutesDeps) {
  app.get(
    '/metrics',
    {
      ...about('metrics', 'Show the cluster in figures, for Prometheus', 'viewer'),
      response: answersContent('Prometheus text format 0.0.4', expositionType),
    },
    async (_request, reply) => {
      const samples = await prometheus.samples();
      return reply.type(expositionType).send(exposition([...samples, ...requests.samples()]));
    },
  );
}
