/**
 * Node module that calls providers for the controller. The controller chooses only the pool, the worker's
 * id and its join code. Everything else, including the maximum size, comes from the owner's definition.
 * The calls of one pool run one at a time, so a `list` never overtakes a `start`.
 */
import { formatDuration } from '../../../lib/duration.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { DataOf, LinkResponse } from '../../../platform/link/model/messages.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import { poolLimits } from '../limits.ts';
import { isWorkerOf } from '../model/definition.ts';
import { type ProviderCommand, type ProviderContext, providers } from '../model/providers.ts';
import { redactOutput } from '../model/redact-output.ts';
import type { Providers } from '../ports.ts';

type Request = DataOf<'pool_call_request'>;
type Result = LinkResponse<'pool_call_request'>;

/**
 * How long a request waits for its call before responding. It is shorter than the controller's request
 * timeout.
 */
const respondAfterMs = 5000;
const joinCodePattern = /^muster1(-[a-z0-9]{1,8})+$/i;

class ProviderFailure extends Error {}

export function providersModule(
  { clock, log }: { readonly clock: Clock; readonly log: Log },
  adapters: { readonly providers: Providers },
): NodeModule {
  const stopping = new AbortController();
  const calls = new Map<string, Promise<Result>>();
  const lastCalls = new Map<string, Promise<unknown>>();

  async function contextOf(pool: string): Promise<ProviderContext> {
    const context = await adapters.providers.read(pool);
    if (context !== null) return context;
    throw new MusterError('PERMISSION_DENIED', 'the owner of the node has not defined this pool', {
      suggestion: 'on that node, run: muster pools add NAME --provider PROVIDER --max N',
    });
  }

  async function perform(request: Request, signal: AbortSignal): Promise<Omit<Result, 'state'>> {
    const { pool, operation, worker = '', join_code: joinCode = '' } = request;
    const context = await contextOf(pool);
    const provider = providers[context.offer.provider];
    let output = '';
    const run = async (command: ProviderCommand) => {
      const { failure, stdout, stderr } = await adapters.providers.run(context, command, signal);
      if (failure !== null && !command.isOptional)
        throw new ProviderFailure(`${output}${stdout}${stderr}${command.argv[0]}: ${failure}`);
      if (command.isQuiet) return { stdout, all: '' };
      return { stdout, all: failure === null ? stdout + stderr : stdout };
    };
    const list = async () => {
      const ids = provider.parseList(context, (await run(provider.list(context))).stdout);
      return [...new Set(ids.filter((id) => isWorkerOf(pool, id)))];
    };
    if (operation === 'list')
      return { output, workers: (await list()).slice(0, 2 * poolLimits.poolWorkersMax) };
    if (!isWorkerOf(pool, worker)) throw new ProviderFailure('the worker id is not valid');
    if (operation === 'start') {
      if (!joinCodePattern.test(joinCode)) throw new ProviderFailure('the join code is not valid');
      const existing = await list();
      if (existing.includes(worker)) throw new ProviderFailure('the worker already exists');
      if (existing.length >= context.offer.max)
        throw new ProviderFailure(
          `the pool already has its maximum of ${context.offer.max} workers`,
        );
    }
    log.info('calling the provider of a pool', { pool, operation, worker });
    const commands =
      operation === 'start'
        ? provider.start(context, worker, joinCode)
        : provider.stop(context, worker);
    for (const command of commands) output += (await run(command)).all;
    return { output, workers: [] };
  }

  /** Never rejects. */
  async function call(request: Request, signal: AbortSignal): Promise<Result> {
    const definition = await adapters.providers.read(request.pool).catch(() => null);
    const timeout = new AbortController();
    const cancel = clock.after(poolLimits.providerCallMsMax, () => timeout.abort());
    const result = await perform(request, AbortSignal.any([signal, timeout.signal])).then(
      (done): Result => ({ ...done, state: 'done' }),
      (error: unknown): Result => {
        const output = error instanceof ProviderFailure ? error.message : errorText(error);
        return { state: 'failed', output, workers: [] };
      },
    );
    cancel();
    const redacted = redactOutput(result.output, definition ?? {});
    return { ...result, output: redacted.trim().slice(-poolLimits.providerOutputLengthMax) };
  }

  /**
   * Runs a `list` after the previous call, but fails before the CLI's request times out, because
   * `muster pools add` waits for it. Never rejects.
   */
  async function listAfter(previous: Promise<unknown>, request: Request): Promise<Result> {
    const timeout = new AbortController();
    const expired = Promise.withResolvers<void>();
    const cancel = clock.after(poolLimits.providerListMsMax, () => {
      timeout.abort();
      expired.resolve();
    });
    await Promise.race([previous, expired.promise]);
    if (timeout.signal.aborted) {
      const output = `an earlier call of the provider is still running; it is killed after ${formatDuration(poolLimits.providerCallMsMax)}`;
      return { state: 'failed', output, workers: [] };
    }
    return await call(request, AbortSignal.any([stopping.signal, timeout.signal])).finally(cancel);
  }

  async function begin(request: Request): Promise<void> {
    const { call_id: id, pool } = request;
    await contextOf(pool);
    if (calls.size >= poolLimits.providerCallsMax)
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many provider calls are in progress');
    if (calls.has(id)) return;
    const previous = lastCalls.get(pool) ?? Promise.resolve();
    const result =
      request.operation === 'list'
        ? listAfter(previous, request)
        : previous.then(() => call(request, stopping.signal));
    calls.set(id, result);
    // A `list` can fail before the previous call has ended.
    lastCalls.set(
      pool,
      previous.then(() => result),
    );
    // Expire the result after a while, because a controller that has failed never collects it.
    void result.then(() => stopping.signal.aborted || expire(id));
  }

  const expiries = new Map<string, () => void>();
  function expire(id: string): void {
    if (calls.has(id))
      expiries.set(
        id,
        clock.after(6 * respondAfterMs, () => forget(id)),
      );
  }

  function forget(id: string): void {
    calls.delete(id);
    expiries.get(id)?.();
    expiries.delete(id);
  }

  /** Reading a definition is asynchronous, so this keeps the calls in the order of their arrival. */
  let admission: Promise<unknown> = Promise.resolve();

  return {
    async stop() {
      stopping.abort();
      for (const id of [...calls.keys()]) forget(id);
      await Promise.all(lastCalls.values());
    },
    linkHandlers: {
      pool_offer_request: async ({ pool }) => (await contextOf(pool)).offer,
      async pool_call_request(request) {
        if (request.operation !== 'poll') {
          const admitted = admission.then(() => begin(request));
          admission = admitted.catch(() => {});
          await admitted;
        }
        const result = calls.get(request.call_id);
        if (!result) throw new MusterError('UNAVAILABLE', 'the node restarted during the call');
        const waited = Promise.withResolvers<null>();
        const cancel = clock.after(respondAfterMs, () => waited.resolve(null));
        const finished = await Promise.race([result, waited.promise]);
        cancel();
        if (finished === null) return { state: 'running', output: '', workers: [] };
        forget(request.call_id);
        return finished;
      },
    },
  };
}
