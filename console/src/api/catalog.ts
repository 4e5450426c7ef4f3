// What the node's OpenAPI document says about its operations.

export interface Schema {
  type?: string | string[];
  description?: string;
  default?: unknown;
  const?: unknown;
  enum?: unknown[];
  oneOf?: Schema[];
  anyOf?: Schema[];
  items?: Schema;
  properties?: Record<string, Schema>;
  additionalProperties?: Schema | boolean;
  required?: string[];
}

interface Command {
  words: string[];
  positional: string[];
  flags: Record<string, string>;
  local: Record<string, "text" | "binary" | "secret" | "time" | "environment" | "files">;
  trailing?: string;
  stdin?: string;
}

interface Described {
  operationId: string;
  summary: string;
  description: string;
  parameters: { name: string; in: string; required: boolean; description: string; schema: Schema }[];
  requestBody?: { content: { "application/json": { schema: Schema } } };
  responses: { 200: { content: object } };
  "x-muster-permission": "read" | "operate" | "admin";
  "x-muster-idempotency": "read" | "idempotent" | "keyed";
  "x-muster-guard"?: "everything" | "handler" | "login" | "public" | string[];
  "x-muster-command"?: Command;
}

export type Spec = ReturnType<typeof describe>;
export type Values = Record<string, unknown>;
export const catalog = new Map<string, Spec>();

function describe(path: string, method: string, operation: Described) {
  const body = operation.requestBody?.content["application/json"].schema;
  const parameters = operation.parameters.filter((it) => it.in !== "header");
  const fields: Record<string, Schema> = { ...body?.properties };
  for (const { name, schema, description } of parameters) fields[name] = { ...schema, description };
  const plain: Command = { words: operation.operationId.split("."), positional: [], flags: {}, local: {} };
  return {
    name: operation.operationId,
    summary: operation.summary,
    docs: operation.description.split("\n\nOn the command line:")[0] ?? "",
    method: method.toUpperCase(),
    path,
    fields,
    required: [...parameters.filter((it) => it.required).map((it) => it.name), ...(body?.required ?? [])],
    streams: "application/x-ndjson" in operation.responses[200].content,
    permission: operation["x-muster-permission"],
    idempotency: operation["x-muster-idempotency"],
    guard: operation["x-muster-guard"] ?? "everything",
    command: operation["x-muster-command"] ?? plain,
  };
}

export async function loadCatalog() {
  const response = await fetch("/openapi.json");
  const document: { paths: Record<string, Record<string, Described>> } = await response.json();
  if (!response.ok) throw document;
  for (const [path, methods] of Object.entries(document.paths)) {
    for (const [method, operation] of Object.entries(methods)) {
      if (operation["x-muster-permission"]) catalog.set(operation.operationId, describe(path, method, operation));
    }
  }
}
