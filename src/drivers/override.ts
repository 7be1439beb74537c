/** Wraps a driver without listing the members that stay the same. */
import type { Driver } from './ports.ts';

/** Returns an object that serves a member from `overrides` if it is defined there, else from `driver`. */
export function withOverrides<Base extends Driver, Overrides extends Partial<Driver>>(
  driver: Base,
  overrides: Overrides,
): Base & Overrides {
  // The proxy has the members of both objects.
  return new Proxy(driver, {
    get(target, name) {
      const value: unknown = Reflect.get(name in overrides ? overrides : target, name);
      const bound: unknown = typeof value === 'function' ? value.bind(target) : value;
      return bound;
    },
  }) as Base & Overrides;
}
