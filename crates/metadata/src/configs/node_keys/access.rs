//! The node keys for SASL, delegation tokens, authorization and secrets.

use crate::configs::UpdateMode::{ClusterWide, ReadOnly};
use crate::configs::ValidValues::{AtLeast, NonEmpty};
use crate::configs::key::{NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// Whether the authorizer allows everyone to access a resource that has no ACLs.
    ALLOW_EVERYONE_IF_NO_ACL_FOUND: bool = boolean("allow.everyone.if.no.acl.found").default("false");

    /// Set to `org.apache.kafka.metadata.authorizer.StandardAuthorizer` to enforce ACLs. Without an authorizer, every
    /// client may perform every operation.
    AUTHORIZER_CLASS_NAME: String = string("authorizer.class.name").default("");

    /// The names of the [config providers](secrets.md) that placeholders in
    /// this node's configuration may use. Each needs `config.providers.NAME.class`.
    CONFIG_PROVIDERS: String = list("config.providers").default("");

    /// How long the broker delays its response to a failed authentication.
    CONNECTION_FAILED_AUTHENTICATION_DELAY_MS: u64 =
        int("connection.failed.authentication.delay.ms").default("100").valid(AtLeast(0));

    /// How long a client may use a connection before it must re-authenticate. 0 means that it never has to.
    CONNECTIONS_MAX_REAUTH_MS: u64 = long("connections.max.reauth.ms").default("0").valid(AtLeast(0));

    /// How often expired delegation tokens are removed from the metadata. Read by controllers.
    DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS: u64 =
        long("delegation.token.expiry.check.interval.ms").default("3600000").valid(AtLeast(1));

    /// How long a delegation token is valid after its creation or renewal. Read by controllers.
    DELEGATION_TOKEN_EXPIRY_TIME_MS: i64 =
        long("delegation.token.expiry.time.ms").default("86400000").valid(AtLeast(1));

    /// The age beyond which a delegation token cannot be renewed. Read by controllers.
    DELEGATION_TOKEN_MAX_LIFETIME_MS: i64 =
        long("delegation.token.max.lifetime.ms").default("604800000").valid(AtLeast(1));

    /// The secret from which the passwords of delegation tokens are derived. It must be identical on all brokers.
    /// Delegation tokens are disabled if it is unset or empty.
    DELEGATION_TOKEN_SECRET_KEY: NoDefault = password("delegation.token.secret.key");

    /// The claim of OAuth tokens that lists the groups for `Group:NAME` ACLs, such as `groups`, or `realm_access.roles`
    /// for a nested one. It can be set only at runtime, which needs Alter on the cluster.
    OTTLA_ACL_GROUPS_CLAIM: NoDefault = string("ottla.acl.groups.claim").valid(NonEmpty).update(ClusterWide);

    /// How long a connection or stream stays open after its user's password has changed. A new value also applies to earlier
    /// changes, so 0 closes their connections at once. Setting it at runtime needs `metadata.version` 18.
    OTTLA_PASSWORD_CHANGE_GRACE_MS: u64 =
        int("ottla.password.change.grace.ms").default("3600000").valid(AtLeast(0)).update(ClusterWide);

    /// The path of a JAAS file with `KafkaServer` sections. By default, the file that
    /// `-Djava.security.auth.login.config` names in `KAFKA_OPTS` is read. `sasl.jaas.config` takes precedence.
    OTTLA_SASL_JAAS_FILE: NoDefault = string("ottla.sasl.jaas.file");

    /// The `audience` parameter that the console and `ottla login` send to the provider. Auth0 needs it. Brokers check
    /// `sasl.oauthbearer.expected.audience` instead.
    OTTLA_OIDC_AUDIENCE: NoDefault = string("ottla.oidc.audience");

    /// The id of a separate public client for `ottla login`, so that signing in or out of the console does not end the
    /// command line's login. By default, `ottla.oidc.client.id` is used.
    OTTLA_OIDC_CLI_CLIENT_ID: NoDefault = string("ottla.oidc.cli.client.id");

    /// The id of the public OpenID Connect client with which the console and `ottla login` sign in.
    OTTLA_OIDC_CLIENT_ID: NoDefault = string("ottla.oidc.client.id");

    /// The issuer URL of an OpenID Connect provider. It enables single sign-on on listeners with OAUTHBEARER.
    OTTLA_OIDC_ISSUER: NoDefault = string("ottla.oidc.issuer");

    /// The scopes that the console and `ottla login` request, separated by spaces.
    OTTLA_OIDC_SCOPE: String = string("ottla.oidc.scope").default("openid profile offline_access");

    /// Further OpenID Connect clients whose access tokens are accepted, for providers that cannot add an audience. It is
    /// an alternative to `sasl.oauthbearer.expected.audience`.
    OTTLA_OIDC_SERVICE_CLIENT_IDS: NoDefault = list("ottla.oidc.service.client.ids");

    /// The names of super users who may log in both with a password and with an OAUTHBEARER token, such as `admin`. Other tokens
    /// that have the name of a super user with a password are refused.
    OTTLA_SASL_OAUTHBEARER_ALLOWED_SUPER_USERS: NoDefault = list("ottla.sasl.oauthbearer.allowed.super.users");

    /// The `http:` URLs from which OAUTHBEARER keys may be fetched without TLS, or `*` for any. The default is the JVM
    /// option `-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls`.
    OTTLA_SASL_OAUTHBEARER_ALLOWED_URLS: NoDefault = list("ottla.sasl.oauthbearer.allowed.urls");

    /// How long a broker keeps serving clients on its last known ACLs and users, after it has had no contact with a
    /// controller for `broker.session.timeout.ms`. A revocation can take that much longer to reach such a broker.
    OTTLA_STALE_METADATA_GRACE_MS: u64 = int("ottla.stale.metadata.grace.ms").default("0").valid(AtLeast(0));

    /// The mechanisms that a SASL listener offers: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI
    /// (Kerberos).
    SASL_ENABLED_MECHANISMS: String = list("sasl.enabled.mechanisms").default("GSSAPI");

    /// The users and passwords for SASL/PLAIN. Set it as `listener.name.NAME.plain.sasl.jaas.config`, in the form
    /// `org.apache.kafka.common.security.plain.PlainLoginModule required user_NAME="PASSWORD";`. If it is not set,
    /// PLAIN authenticates against the cluster's SCRAM users. On the inter-broker and controller listeners, `username`
    /// and `password` are the node's own login, for PLAIN or SCRAM, and `previous_password` is valid too while that
    /// password is replaced. For GSSAPI,
    /// `listener.name.NAME.gssapi.sasl.jaas.config` is a `Krb5LoginModule` with `keyTab` and `principal`.
    SASL_JAAS_CONFIG: NoDefault = password("sasl.jaas.config");

    /// The rules that map a Kerberos principal to a user name. The first match applies. `DEFAULT` maps a principal of
    /// the default realm to its first component.
    SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES: String =
        list("sasl.kerberos.principal.to.local.rules").default("DEFAULT");

    /// The first component of the broker's Kerberos principal, usually `kafka`. If the login module's `principal` is
    /// `*` or not set, the listener accepts tickets for all of the keytab's principals with this service name.
    SASL_KERBEROS_SERVICE_NAME: NoDefault = string("sasl.kerberos.service.name");

    /// The mechanism with which a node logs in to a controller listener that uses SASL: PLAIN, SCRAM-SHA-256 or
    /// SCRAM-SHA-512. The login is the `username` and `password` of that listener's `sasl.jaas.config`.
    SASL_MECHANISM_CONTROLLER_PROTOCOL: String =
        string("sasl.mechanism.controller.protocol").default("GSSAPI");

    /// The mechanism with which a node logs in to an inter-broker listener that uses SASL: PLAIN, SCRAM-SHA-256 or
    /// SCRAM-SHA-512. The login is the `username` and `password` of that listener's `sasl.jaas.config`.
    SASL_MECHANISM_INTER_BROKER_PROTOCOL: String =
        string("sasl.mechanism.inter.broker.protocol").default("GSSAPI");

    /// Whether OAUTHBEARER tokens may be accepted without verifying their audience.
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE: bool =
        boolean("sasl.oauthbearer.allow.unverified.audience").default("false");

    /// Whether OAUTHBEARER tokens may be accepted without verifying their issuer.
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER: bool =
        boolean("sasl.oauthbearer.allow.unverified.issuer").default("false");

    /// The allowed clock skew between the brokers and the OAuth identity provider.
    SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS: u64 =
        int("sasl.oauthbearer.clock.skew.seconds").default("30").valid(AtLeast(0));

    /// The accepted audiences. An OAUTHBEARER token must name at least one of them.
    SASL_OAUTHBEARER_EXPECTED_AUDIENCE: String = list("sasl.oauthbearer.expected.audience").default("");

    /// The issuer that an OAUTHBEARER token must name.
    SASL_OAUTHBEARER_EXPECTED_ISSUER: NoDefault = string("sasl.oauthbearer.expected.issuer");

    /// How often the broker reloads the identity provider's key set (JWKS).
    SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS: u64 =
        long("sasl.oauthbearer.jwks.endpoint.refresh.ms").default("3600000").valid(AtLeast(1));

    /// The `file:` or `https:` URL of the identity provider's key set (JWKS). OAUTHBEARER needs it or `ottla.oidc.issuer`.
    SASL_OAUTHBEARER_JWKS_ENDPOINT_URL: NoDefault = string("sasl.oauthbearer.jwks.endpoint.url");

    /// The claim of an OAUTHBEARER token that holds the user name.
    SASL_OAUTHBEARER_SUB_CLAIM_NAME: String = string("sasl.oauthbearer.sub.claim.name").default("sub");

    /// The maximum size of a request from a client that has not authenticated yet.
    SASL_SERVER_MAX_RECEIVE_SIZE: usize =
        int("sasl.server.max.receive.size").default("524288").valid(AtLeast(1));

    /// The principals that may perform every operation regardless of ACLs, as `User:alice;User:bob`. A group cannot be a
    /// super user.
    SUPER_USERS: String = string("super.users").default("");
}
