package io.ottla.conformance;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.CreateAclsResponseData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsResponseData;
import org.apache.kafka.common.message.DescribeAclsResponseData;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsResponseData;
import org.apache.kafka.common.message.DescribeDelegationTokenRequestData;
import org.apache.kafka.common.message.DescribeDelegationTokenResponseData;
import org.apache.kafka.common.message.DescribeUserScramCredentialsRequestData;
import org.apache.kafka.common.message.DescribeUserScramCredentialsResponseData;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.common.requests.DescribeDelegationTokenResponse;
import org.apache.kafka.common.security.authenticator.CredentialCache;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/** Lets the test utilities change and await ACLs, SCRAM users and delegation tokens through requests. */
public final class SecurityViews {
    private SecurityViews() {}

    public static Option<Plugin<Authorizer>> authorizer(OttlaNode node) {
        Authorizer authorizer = new View<>(Authorizer.class)
                .with("acls", call -> acls(node, call.getArgument(0)))
                .with("createAcls", call -> createAcls(node, call.getArgument(1)))
                .with("deleteAcls", call -> deleteAcls(node, call.getArgument(1)))
                .build();
        return Option.apply(node.hasAuthorizer() ? Plugin.wrapInstance(authorizer, null, "authorizer.class.name") : null);
    }

    public static CredentialProvider credentials(OttlaNode node) {
        CredentialCache caches = new View<>(CredentialCache.class).with("cache", mechanism -> new View<>(CredentialCache.Cache.class)
                .with("get", user -> credential(node, mechanism.getArgument(0), user.getArgument(0))).build()).build();
        var provider = new CredentialProvider(List.of(), tokens(node));
        try {
            // The utilities read this final field directly.
            var field = CredentialProvider.class.getField("credentialCache");
            field.setAccessible(true);
            field.set(provider, caches);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException(error);
        }
        return provider;
    }

    public static DelegationTokenCache tokens(OttlaNode node) {
        return new View<>(DelegationTokenCache.class).with("tokens", call -> {
            DescribeDelegationTokenResponseData response = node.send(new DescribeDelegationTokenRequestData().setOwners(null), 3);
            return new DescribeDelegationTokenResponse(response).tokens().stream().map(DelegationToken::tokenInfo).toList();
        }).build();
    }

    /** A credential without its keys, which no request reveals, or null if the user has none. */
    private static ScramCredential credential(OttlaNode node, String mechanism, String user) throws IOException {
        DescribeUserScramCredentialsResponseData response = node.send(new DescribeUserScramCredentialsRequestData().setUsers(null), 0);
        return response.results().stream().filter(result -> result.user().equals(user)).flatMap(result -> result.credentialInfos().stream())
                .filter(info -> info.mechanism() == ScramMechanism.fromMechanismName(mechanism).type())
                .map(info -> new ScramCredential(null, null, null, info.iterations())).findFirst().orElse(null);
    }

    private static List<AclBinding> acls(OttlaNode node, AclBindingFilter filter) throws IOException {
        DescribeAclsResponseData response = node.send(new DescribeAclsRequest.Builder(filter).build((short) 3).data(), 3);
        Connection.check(response.errorCode(), response.errorMessage());
        return DescribeAclsResponse.aclBindings(response.resources());
    }

    private static List<?> createAcls(OttlaNode node, List<AclBinding> acls) throws IOException {
        CreateAclsResponseData response =
                node.send(new CreateAclsRequestData().setCreations(acls.stream().map(CreateAclsRequest::aclCreation).toList()), 3);
        return response.results().stream().map(result -> {
            Connection.check(result.errorCode(), result.errorMessage());
            return CompletableFuture.completedFuture(AclCreateResult.SUCCESS);
        }).toList();
    }

    private static List<?> deleteAcls(OttlaNode node, List<AclBindingFilter> filters) throws IOException {
        DeleteAclsResponseData response =
                node.send(new DeleteAclsRequestData().setFilters(filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList()), 3);
        return response.filterResults().stream().map(result -> {
            Connection.check(result.errorCode(), result.errorMessage());
            return CompletableFuture.completedFuture(new AclDeleteResult(result.matchingAcls().stream()
                    .map(DeleteAclsResponse::aclBinding).map(AclDeleteResult.AclBindingDeleteResult::new).toList()));
        }).toList();
    }

    /** The locations of the listeners' stores, for which the tests wait after a change. */
    static Map<String, String> changedStores(OttlaNode node) {
        var broker = new DescribeConfigsRequestData.DescribeConfigsResource()
                .setResourceType(ConfigResource.Type.BROKER.id()).setResourceName(String.valueOf(node.id()));
        try {
            DescribeConfigsResponseData response = node.send(new DescribeConfigsRequestData().setResources(List.of(broker)), 4);
            return response.results().get(0).configs().stream().filter(entry -> entry.name().matches("listener[.].*store[.]location"))
                    .collect(Collectors.toMap(entry -> entry.name(), entry -> entry.value()));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
