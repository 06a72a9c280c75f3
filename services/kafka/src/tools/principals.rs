//! ACLs, quotas and SCRAM. Principals have rules, quotas and tokens instead, which only
//! `quorate access` shows and changes.

use std::collections::BTreeSet;

use kafka_protocol::{
    ResponseError,
    messages::{
        AlterClientQuotasRequest, AlterClientQuotasResponse, AlterUserScramCredentialsRequest,
        AlterUserScramCredentialsResponse, CreateAclsRequest, CreateAclsResponse,
        DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest, DescribeAclsResponse,
        DescribeClientQuotasRequest, DescribeClientQuotasResponse,
        DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
        alter_client_quotas_response::{EntityData, EntryData},
        alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
        create_acls_response::AclCreationResult,
        delete_acls_response::DeleteAclsFilterResult,
        describe_user_scram_credentials_response::DescribeUserScramCredentialsResult,
    },
};

use crate::call::Call;

/// What Kafka answers without an authorizer. MirrorMaker and consoles then go on without ACLs.
const ACL_ERROR: ResponseError = ResponseError::SecurityDisabled;
const NO_ACLS: &str = "Quorate has no ACLs; its permissions are the rules of quorate access";

const NO_QUOTAS: &str = "Quorate has none of Kafka's quotas; limit a principal with quorate access";
const NO_SCRAM: &str = "Quorate has no SCRAM; use PLAIN with a token from quorate access token";

/// An empty list would claim that nobody has any permission.
pub(crate) async fn describe_acls(
    _call: &Call,
    _request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    DescribeAclsResponse::default()
        .with_error_code(ACL_ERROR.code())
        .with_error_message(Some(NO_ACLS.into()))
}

pub(crate) async fn create_acls(_call: &Call, request: CreateAclsRequest) -> CreateAclsResponse {
    let refused = AclCreationResult::default()
        .with_error_code(ACL_ERROR.code())
        .with_error_message(Some(NO_ACLS.into()));
    CreateAclsResponse::default().with_results(vec![refused; request.creations.len()])
}

pub(crate) async fn delete_acls(_call: &Call, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let refused = DeleteAclsFilterResult::default()
        .with_error_code(ACL_ERROR.code())
        .with_error_message(Some(NO_ACLS.into()));
    DeleteAclsResponse::default().with_filter_results(vec![refused; request.filters.len()])
}

/// None of Kafka's quotas is set.
pub(crate) async fn describe_client_quotas(
    _call: &Call,
    _request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    DescribeClientQuotasResponse::default().with_error_message(None).with_entries(Some(Vec::new()))
}

pub(crate) async fn alter_client_quotas(
    _call: &Call,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let entries = request.entries.into_iter().map(|entry| {
        let entity = entry.entity.into_iter().map(|part| {
            EntityData::default()
                .with_entity_type(part.entity_type)
                .with_entity_name(part.entity_name)
        });
        let answer = EntryData::default().with_entity(entity.collect());
        // A quota that is to be removed is already absent.
        match entry.ops.iter().all(|operation| operation.remove) {
            true => answer.with_error_message(None),
            false => answer
                .with_error_code(ResponseError::InvalidRequest.code())
                .with_error_message(Some(NO_QUOTAS.into())),
        }
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

pub(crate) async fn describe_user_scram_credentials(
    _call: &Call,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let results = request.users.into_iter().flatten().map(|user| {
        DescribeUserScramCredentialsResult::default()
            .with_user(user.name)
            .with_error_code(ResponseError::ResourceNotFound.code())
            .with_error_message(Some(NO_SCRAM.into()))
    });
    let answer = DescribeUserScramCredentialsResponse::default().with_error_message(None);
    answer.with_results(results.collect())
}

pub(crate) async fn alter_user_scram_credentials(
    _call: &Call,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.into_iter().map(|deletion| deletion.name);
    let stored = request.upsertions.into_iter().map(|upsertion| upsertion.name);
    let users: BTreeSet<_> = deleted.chain(stored).collect();
    let results = users.into_iter().map(|user| {
        AlterUserScramCredentialsResult::default()
            .with_user(user)
            .with_error_code(ResponseError::UnsupportedSaslMechanism.code())
            .with_error_message(Some(NO_SCRAM.into()))
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}
