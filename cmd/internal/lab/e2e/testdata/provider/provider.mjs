// A provider of OpenID Connect for TestSignInInBrowser: node provider.mjs ISSUER REDIRECT-URI SECRET.
// Its own pages take any login. As the standard says, it has all claims but the subject only at UserInfo.
import Provider from 'oidc-provider';

const [issuer, redirect, secret] = process.argv.slice(2);
const provider = new Provider(issuer, {
  clients: [{ client_id: 'rootd', client_secret: secret, redirect_uris: [redirect] }],
  claims: { email: ['email', 'email_verified'], profile: ['name'], groups: ['groups'] },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, name: sub, email: `${sub}@example.net`, email_verified: true, groups: [sub === 'ann' ? 'staff' : 'guests'] }),
  }),
});

// Its pages would load a font from another host.
provider.use(async (ctx, next) => {
  await next();
  ctx.set('Content-Security-Policy', "default-src 'self' 'unsafe-inline'");
});

const { hostname, port } = new URL(issuer);
provider.listen(port, hostname, () => console.log('listening'));
