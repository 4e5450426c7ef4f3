// issuer.js PORT REDIRECT_URIS [CERTIFICATE KEY]: an OpenID Connect provider on loopback. Prints `ready`.
//
// Any password is right. The user `ann.ops.dev` has the address ann@example.org and the groups `ops` and `dev`. The client
// `service` gets tokens with the group `shop`. Each start has new keys. For tests of refusals, `POST /test/sign` returns a
// token with any `header` and `claims`. ISSUER_HOST gives it a name.
const crypto = require("crypto");
const fs = require("fs");
const jose = require("jose");
const { Provider } = require("oidc-provider");

const [port, redirectUris, certificate, key] = process.argv.slice(2);
const issuer = `${certificate ? "https" : "http"}://${process.env.ISSUER_HOST ?? "127.0.0.1"}:${port}`;
const rsa = crypto.generateKeyPairSync("rsa", { modulusLength: 2048 });
const ec = crypto.generateKeyPairSync("ec", { namedCurve: "P-256" });
const kid = (pair) => `${pair.publicKey.asymmetricKeyType}-${process.pid}`;

const logins = {
  redirect_uris: redirectUris.split(","),
  grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
};
const configuration = {
  clients: [
    { client_id: "muster", client_secret: "top:secret+%/", ...logins },
    { client_id: "public", token_endpoint_auth_method: "none", ...logins },
    { client_id: "service", client_secret: "of-service", grant_types: ["client_credentials"], response_types: [] },
  ],
  claims: { email: ["email", "email_verified"], groups: ["groups"] },
  cookies: { keys: ["for tests"] },
  pkce: { required: () => true },
  findAccount(_, sub) {
    const [name, ...groups] = sub.split(".");
    return { accountId: sub, claims: () => ({ sub, email: `${name}@example.org`, email_verified: true, groups }) };
  },
  extraTokenClaims: (_, token) => (token.kind === "ClientCredentials" ? { groups: ["shop"] } : undefined),
  features: {
    clientCredentials: { enabled: true },
    deviceFlow: { enabled: true },
    resourceIndicators: {
      defaultResource: (_, client) => (client.clientId === "service" ? "urn:muster" : undefined),
      getResourceServerInfo: () => ({ audience: "muster", scope: "", accessTokenFormat: "jwt" }),
    },
  },
};

function sign({ header: { alg = "RS256", ...header } = {}, claims }) {
  const now = Math.floor(Date.now() / 1000);
  const payload = { iss: issuer, aud: "muster", sub: "signed", groups: ["shop"], iat: now, exp: now + 3600, ...claims };
  if (alg === "none") return new jose.UnsecuredJWT(payload).encode();
  const pair = alg === "ES256" ? ec : rsa;
  const secret = alg === "HS256" ? Buffer.from(rsa.publicKey.export({ type: "spki", format: "pem" })) : pair.privateKey;
  return new jose.SignJWT(payload).setProtectedHeader({ alg, kid: kid(pair), ...header }).sign(secret);
}

async function main() {
  const jwk = async (pair) => ({ ...(await jose.exportJWK(pair.privateKey)), kid: kid(pair) });
  const provider = new Provider(issuer, { ...configuration, jwks: { keys: await Promise.all([rsa, ec].map(jwk)) } });
  provider.use(async (context, next) => {
    // Its own pages would load a font from elsewhere.
    context.set("content-security-policy", "default-src 'unsafe-inline'");
    if (context.path !== "/test/sign") return next();
    let body = "";
    for await (const chunk of context.req) body += chunk;
    context.body = { token: await sign(JSON.parse(body)) };
  });
  const server = certificate
    ? require("https").createServer({ cert: fs.readFileSync(certificate), key: fs.readFileSync(key) })
    : require("http").createServer();
  server.on("request", provider.callback()).listen(port, "127.0.0.1", () => console.log("ready"));
}

main();
