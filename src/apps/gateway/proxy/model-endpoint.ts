/**
 * The OpenAI-compatible endpoint. It authenticates an API key, lists the models that the key may use, and
 * forwards every other request to a service that declares the model in the request's body.
 */
import { GrowingBuffer } from '../../../lib/growing-buffer.ts';
import { gatewayLimits } from '../limits.ts';
import { admits, type Credential } from '../model/access.ts';
import { BodyReader } from '../model/body-reader.ts';
import { fieldOf, type RequestHead } from '../model/http1.ts';
import { anyOrigin, asLocalRequest, withAnyOrigin } from '../model/model-headers.ts';
import { modelOfJson } from '../model/model-routing.ts';
import type { ServiceRoute, ServiceRoutes } from '../model/routes.ts';
import { upstreamRequestHead } from '../model/upstream-request.ts';
import type { AdmittedRequest } from './connection-context.ts';
import type { ProxyError } from './error-response.ts';
import { type Downstream, Exchange, type Upstream } from './exchange.ts';
import type { LoadBalancer } from './load-balancer.ts';

/** Number of available models that an error message lists. */
const listedModelsMax = 10;

/** Limits on the search for the model in a form (RFC 7578). */
const formPartsMax = 256;
const modelPartBytesMax = 1024;
/** The headers and the value of the form field `model`. */
const modelPart =
  /^(?:[^\r]+\r\n)*?content-disposition: *form-data; *name=(?:"model"|model)\r\n(?:[^\r]+\r\n)*\r\n([^\r]*)\r\n/i;

/** The models that one API key may use. */
export class ModelCatalogue {
  /** The services that declare each model and admit the key. */
  readonly #services = new Map<string, ServiceRoute[]>();

  constructor(routes: ServiceRoutes['services'], key: Credential) {
    for (const route of routes) {
      if (route.auth === undefined || !admits(route.auth.rule, key)) continue;
      for (const model of route.models ?? [])
        this.#services.set(model, [...(this.#services.get(model) ?? []), route]);
    }
  }

  /** Returns the response to a request that is not forwarded, or null for one that is. */
  respond({ method, target, framing }: RequestHead): ProxyError | null {
    const [path = ''] = target.split('?', 1);
    const [isListing, id] = /^\/v1\/models(?:\/(.*))?$/.exec(path) ?? [];
    if (isListing && (method === 'GET' || method === 'HEAD')) return this.#describe(id);
    if (!path.startsWith('/v1/') || method !== 'POST') return unknownRoute;
    if (framing.kind === 'none') return noModel;
    const isTooLarge =
      framing.kind === 'length' && framing.bytes > gatewayLimits.modelRequestBytesMax;
    return isTooLarge ? tooLarge : null;
  }

  /** Prefers the running service with the least busy replica, and then one that can be woken. */
  serviceFor(
    model: string,
    outstandingOf: (replicaId: string) => number,
  ): ServiceRoute | undefined {
    const loadOf = ({ replicas }: ServiceRoute) =>
      Math.min(...replicas.map(({ id }) => outstandingOf(id)));
    const isStopped = (service: ServiceRoute) => Number(service.is_stopped ?? false);
    // Two services without replicas give NaN, which `||` treats as a tie.
    return this.#services
      .get(model)
      ?.toSorted((a, b) => loadOf(a) - loadOf(b) || isStopped(a) - isStopped(b))[0];
  }

  /** The same error covers a model that exists but does not admit the key. */
  notFound(model: string): ProxyError {
    const available = this.#available().slice(0, listedModelsMax).join(', ') || 'none';
    return {
      status: 404,
      code: 'model_not_found',
      message: `The model ${JSON.stringify(model.slice(0, 128))} does not exist, or this API key may not use it`,
      suggestion: `Available models: ${available}. To add one, deploy a service with --model NAME.`,
    };
  }

  #available(): readonly string[] {
    return [...this.#services]
      .filter(([, services]) => services.some(({ is_stopped: isStopped }) => !isStopped))
      .map(([model]) => model)
      .toSorted();
  }

  #describe(encodedId = ''): ProxyError {
    const entryOf = (id: string) => ({ id, object: 'model', created: 0, owned_by: 'muster' });
    const found = (json: object) => ({ status: 200, message: 'OK', json });
    if (encodedId === '') return found({ object: 'list', data: this.#available().map(entryOf) });
    // Model names are ASCII.
    const id = encodedId.replace(/%([0-9a-f]{2})/gi, (_escape, hex: string) =>
      String.fromCharCode(Number.parseInt(hex, 16)),
    );
    return this.#available().includes(id) ? found(entryOf(id)) : this.notFound(id);
  }
}

/**
 * One request to the model endpoint. Clients put `model` anywhere in the body, so the whole body is read
 * before an `Exchange` forwards it.
 */
export class ModelRequest implements Upstream {
  readonly #replicas: LoadBalancer;
  readonly #admitted: AdmittedRequest;
  readonly #catalogue: () => ModelCatalogue;
  readonly #downstream: Downstream;
  readonly #reader: BodyReader;
  readonly #body = new GrowingBuffer();
  #exchange: Exchange | null = null;
  /** True once the request has failed or has been handed to the exchange. */
  #isOver = false;

  constructor(
    replicas: LoadBalancer,
    admitted: AdmittedRequest,
    catalogue: () => ModelCatalogue,
    downstream: Downstream,
  ) {
    this.#replicas = replicas;
    this.#admitted = admitted;
    this.#catalogue = catalogue;
    this.#downstream = downstream;
    this.#reader = new BodyReader(admitted.request.framing);
  }

  get hasResponse(): boolean {
    return this.#exchange?.hasResponse ?? false;
  }

  start(): void {
    const { request, client } = this.#admitted;
    this.#replicas.requestMemory.addHead(this, client.address, request);
    if (!this.#isOver && fieldOf(request.lines, 'expect').toLowerCase() === '100-continue')
      this.#downstream.onInterimResponse({ status: 100, reason: 'Continue', lines: '' });
  }

  write(framed: Uint8Array): boolean {
    if (this.#isOver) return true;
    const before = this.#body.length;
    this.#reader.read(framed, 0, (chunk) => this.#body.append(Buffer.from(chunk)));
    const { requestMemory } = this.#replicas;
    if (this.#body.length > gatewayLimits.modelRequestBytesMax) this.#fail(tooLarge);
    else requestMemory.addBody(this, this.#admitted.client.address, this.#body.length - before);
    return true;
  }

  complete(): void {
    if (!this.#isOver) this.#route();
  }

  resume(): void {
    this.#exchange?.resume();
  }

  abort(): void {
    this.#release();
    this.#exchange?.abort();
  }

  /** See `RequestMemory`. */
  evict(): void {
    const { hasResponse } = this;
    this.abort();
    if (hasResponse) this.#downstream.abortResponse();
    else this.#downstream.sendError(forAnyOrigin(overloaded));
  }

  #route(): void {
    const { request, client, accessRecord } = this.#admitted;
    const model = modelOf(this.#body.bytes, fieldOf(request.lines, 'content-type'));
    if (model === undefined) return this.#fail(noModel);
    const catalogue = this.#catalogue();
    const service = catalogue.serviceFor(model, (id) => this.#replicas.outstandingOf(id))?.name;
    if (service === undefined) return this.#fail(catalogue.notFound(model));
    this.#isOver = true;
    const body = this.#body.take();
    accessRecord.service = service;
    const text = asLocalRequest(upstreamRequestHead(request, client));
    const buffered = {
      onBodyReleased: () => this.#replicas.requestMemory.release(this),
      editResponse: withAnyOrigin,
      editError: forAnyOrigin,
    };
    const exchange = new Exchange(
      this.#replicas,
      { service, request, text, address: client.address, buffered },
      this.#downstream,
    );
    this.#exchange = exchange;
    const isChunked = request.framing.kind === 'chunked';
    if (isChunked) exchange.write(Buffer.from(`${body.length.toString(16)}\r\n`));
    exchange.write(body);
    if (isChunked) exchange.write(Buffer.from('\r\n0\r\n\r\n'));
    exchange.complete();
    exchange.start();
  }

  #fail(error: ProxyError): void {
    this.#release();
    this.#downstream.sendError(forAnyOrigin(error));
  }

  /** Stops reading, and frees the body. */
  #release(): void {
    this.#isOver = true;
    this.#replicas.requestMemory.release(this);
    this.#body.take();
  }
}

/** Lets a page of another origin read a response of the gateway itself. */
export function forAnyOrigin(response: ProxyError): ProxyError {
  return { ...response, headers: { ...response.headers, ...anyOrigin } };
}

/** Reads the model from JSON, or from the form that the audio and image APIs use. */
function modelOf(body: Buffer, contentType: string): string | undefined {
  const form = /^multipart\/form-data\s*;.*?boundary="?([^";]{1,70})/i.exec(contentType);
  if (form === null) return modelOfJson(body);
  const delimiter = `--${form[1]}\r\n`;
  let at = body.indexOf(delimiter);
  for (let count = 0; at >= 0 && count < formPartsMax; count++) {
    const start = at + delimiter.length;
    const [, model] =
      modelPart.exec(body.toString('latin1', start, start + modelPartBytesMax)) ?? [];
    if (model !== undefined) return model;
    at = body.indexOf(delimiter, start);
  }
  return undefined;
}

const unknownRoute: ProxyError = {
  status: 404,
  message: 'The model endpoint serves only GET /v1/models, and POST requests below /v1/',
  suggestion:
    'Check that the base URL ends with /v1. For other requests, use the URL of the service.',
};

const noModel: ProxyError = {
  status: 400,
  message: 'The request does not name a model',
  suggestion:
    'Send uncompressed JSON or form data with the field "model". GET /v1/models lists the models.',
};

const overloaded: ProxyError = {
  status: 503,
  message: 'The gateway holds too many large requests that the models have not received yet',
  suggestion: 'Send fewer requests at once, and try again.',
  retryAfter: 1,
};

const tooLarge: ProxyError = {
  status: 413,
  message: `The request is larger than ${gatewayLimits.modelRequestBytesMax >> 20} MiB`,
  suggestion: 'Send larger requests to the URL of the service.',
};
