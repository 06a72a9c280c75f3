/** The gateway's JSON has snake_case names, and programs use camelCase. */

type CamelName<Name> = Name extends `${infer First}_${infer Rest}` ? `${First}${Capitalize<CamelName<Rest>>}` : Name;

/** The same fields, with camelCase names. */
export type Camel<T> = { [Name in keyof T as CamelName<Name>]: T[Name] };

/** Each field under both of its names. */
export type BothSpellings<T> = T & Camel<T>;

export function camelName(name: string): string {
  return name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
}

export function snakeName(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

/** Renames the fields of JSON, at every depth. */
export function camel(json: unknown): unknown {
  if (Array.isArray(json)) {
    return json.map(camel);
  }
  if (typeof json !== "object" || json === null) {
    return json;
  }
  return Object.fromEntries(Object.entries(json).map(([name, value]) => [camelName(name), camel(value)]));
}

/** Adds the camelCase names to an object from the gateway. */
export function bothSpellings<T extends object>(fields: T): BothSpellings<T> {
  return { ...(camel(fields) as Camel<T>), ...fields };
}
