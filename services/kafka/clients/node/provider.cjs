// An identity provider on loopback, which grants JWTs for client credentials. It prints a line for each grant.
// Its argument is the JSON of `Provider` in suite/logins.py.
'use strict';

const { generateKeyPairSync } = require('node:crypto');
const fs = require('node:fs');
const path = require('node:path');

const { port, audience, lifetime_s: lifetimeS, secret, clients, folder, keys } = JSON.parse(process.argv[2]);

/** The private key of this name, which is generated at its first use. */
function key(name) {
  const file = path.join(folder, `${name}.jwk`);
  if (!fs.existsSync(file)) {
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    fs.writeFileSync(file, JSON.stringify({ ...privateKey.export({ format: 'jwk' }), kid: name }));
  }
  return JSON.parse(fs.readFileSync(file, 'utf8'));
}

async function main() {
  // Only `require` searches NODE_PATH.
  const { default: Provider } = await import(require.resolve('oidc-provider'));
  const provider = new Provider(`http://127.0.0.1:${port}`, {
    // It signs with the first one.
    jwks: { keys: keys.map(key) },
    clients: clients.map((id) => ({
      client_id: id, client_secret: secret, grant_types: ['client_credentials'], redirect_uris: [], response_types: [],
    })),
    ttl: { ClientCredentials: lifetimeS },
    features: {
      devInteractions: { enabled: false },
      clientCredentials: { enabled: true },
      resourceIndicators: {
        enabled: true,
        defaultResource: () => 'urn:quorate',
        getResourceServerInfo: () => ({ audience, scope: '', accessTokenFormat: 'jwt' }),
      },
    },
  });
  provider.on('grant.success', (context) => console.log(`granted ${context.oidc.client.clientId}`));
  provider.on('grant.error', (_, error) => console.log(`refused: ${error.error_description}`));
  provider.listen(port, '127.0.0.1', () => console.log('listening'));
}

main();
