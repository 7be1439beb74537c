/** What the controller's API server provides to the features that add hand-written routes. */
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { ChannelAcceptor } from '../../lib/ports/network.ts';
import type { ControllerEndpoints } from '../controller.ts';
import type { App } from './app-types.ts';
import type { FailedSignins, SigninGuard } from './signin-throttle.ts';

/** The first argument of each feature's `add...Routes` function. See src/daemon/README.md. */
export interface RouteContext {
  /** The root of the server, for routes that give their full path. */
  readonly app: App;
  /** Adds routes under `/api/v1`. */
  readonly api: (addRoutes: (scope: App) => void) => void;
  /** Adds routes for browsers, which report errors as HTML pages. */
  readonly pages: (addRoutes: (scope: App) => void) => void;
  readonly endpoints: ControllerEndpoints;
  readonly clock: Clock;
  readonly log: Log;
  readonly version: string;
  readonly channels: ChannelAcceptor;
  readonly failedSignins: FailedSignins;
  readonly signinGuard: SigninGuard;
  /** Aborted when the server stops. */
  readonly stopping: AbortSignal;
}
