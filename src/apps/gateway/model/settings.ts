/** The settings of a service that concern the gateway. Only turning on `auth` can restart replicas. */
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { nullable, type Static, Type } from '../../../lib/schema.ts';
import { gatewayLimits } from '../limits.ts';
import { SignIn } from './access.ts';
import { hostLengthMax } from './custom-certificates.ts';
import { idleMsMax, idleMsMin } from './idle.ts';
import { ModelNames } from './model-routing.ts';

export const GatewaySettings = Type.Object({
  sticky: Type.Boolean({ description: 'whether a cookie keeps each client on one replica' }),
  auth: nullable({
    ...SignIn,
    description: 'who may use the service; `{}` admits every user and API key, null everyone',
  }),
  domains: Type.Array(Type.String({ maxLength: hostLengthMax }), {
    maxItems: gatewayLimits.domainsMax,
    description: 'public host names, for which certificates are obtained by ACME',
  }),
  models: ModelNames,
  idle_ms: nullable(
    Type.Integer({
      minimum: idleMsMin,
      maximum: idleMsMax,
      description: 'stop all replicas after this long without a client; null: never',
    }),
  ),
});
export type GatewaySettings = Static<typeof GatewaySettings>;

export const defaultGatewaySettings: GatewaySettings = {
  sticky: false,
  auth: null,
  domains: [],
  models: [],
  idle_ms: null,
};

/** The settings that differ from the declared ones, or else from the defaults. */
export function settingsOtherThan(
  settings: GatewaySettings,
  declared: Partial<GatewaySettings> = {},
): Partial<GatewaySettings> {
  const base = new Map(Object.entries({ ...defaultGatewaySettings, ...declared }));
  return Object.fromEntries(
    Object.entries(settings).filter(
      ([key, it]) => canonicalJson(it) !== canonicalJson(base.get(key)),
    ),
  );
}
