import { invalid } from "./errors.js";
import { camelName } from "./spelling.js";

/** Whether this is an object literal or an instance of a program's own class, and not a Map, a Date or the like. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeName(value) === "Object";
}

/** Such as `String`, `Null` or `ArrayBuffer`. */
export function typeName(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Refuses unknown fields, which types don't catch in JavaScript or in data from elsewhere. */
export function checkFields<T extends object>(
  what: string,
  fields: T,
  known: readonly (keyof T & string)[],
  advice = "",
): void {
  if (!isObject(fields)) {
    throw invalid(`${what} must be an object, not ${typeName(fields)}`);
  }
  const names: readonly string[] = known;
  const unknown = Object.keys(fields).filter((name) => !names.includes(name) && fields[name] !== undefined);
  if (unknown.length > 0) {
    const meant = unknown.map(camelName).find((name) => names.includes(name));
    const hint = meant === undefined ? `known fields are ${known.join(", ")}${advice}` : `did you mean ${meant}?`;
    const quoted = unknown.map((name) => JSON.stringify(name)).join(", ");
    throw invalid(`unknown ${unknown.length === 1 ? "field" : "fields"} ${quoted} in ${what}; ${hint}`);
  }
}

/** `JSON.stringify`, but it refuses what that would silently turn into `null` or `{}`. */
export function toJson(document: unknown): string {
  const check = (name: string, value: unknown): unknown => {
    const type = typeName(value);
    const isLost =
      typeof value === "number"
        ? !Number.isFinite(value)
        : typeof value === "object" && !["Object", "Array", "Null"].includes(type);
    if (isLost) {
      const what = typeof value === "number" ? String(value) : type;
      throw new TypeError(`${name === "" ? "it" : JSON.stringify(name)} is ${what}`);
    }
    return value;
  };
  try {
    return JSON.stringify(document, check);
  } catch (error) {
    throw invalid(`a value can't be written as JSON: ${error instanceof Error ? error.message : String(error)}`);
  }
}
