/** Creates an app for tests that add their own open routes. */
import assert from 'node:assert/strict';
import { principalId } from '../../../lib/principals.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createApp } from '../app.ts';
import type { App } from '../app-types.ts';
import { Authenticator, Peers } from '../authenticate.ts';
import { BodyDeadline } from '../body-deadline.ts';
import { serverTiming } from '../server-timing.ts';
import { FailedSignins } from '../signin-throttle.ts';

/** Returns an app without routes, accounts or cluster members. */
export function openApp(): App {
  const clock = createSystemClock();
  const log = {
    debug() {},
    info() {},
    warn() {},
    error: (message: string) => assert.fail(message),
  };
  const authenticator = new Authenticator({
    clock,
    failedSignins: new FailedSignins(clock),
    peers: new Peers(() => assert.fail('unexpected client certificate')),
    identities: {
      rootActor: () => 'user:owner',
      isController: () => false,
      findByKey: () => undefined,
      findBySession: () => undefined,
      principalIdOf: (name) => principalId(name, 0),
    },
    refused: () => {},
  });
  return createApp({ authenticator, bodies: new BodyDeadline(clock, serverTiming), clock, log });
}
