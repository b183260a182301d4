//! The Parquet types of a table's columns, as in appendix A of Iceberg's specification.

use std::sync::Arc;

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as PhysicalType};
use parquet::errors::Result;
use parquet::schema::types::{Type, TypePtr};
use schemas::rows::{Primitive, Shape};

use super::schema::{Column, TableSchema};

pub(super) fn parquet_schema(schema: &TableSchema) -> Result<TypePtr> {
    let root = Type::group_type_builder("table").with_fields(children(&schema.columns, Shape::Struct)?);
    root.build().map(Arc::new)
}

fn children(columns: &[Column], parent: Shape) -> Result<Vec<TypePtr>> {
    let types = columns.iter().enumerate().map(|(position, column)| {
        let is_key = parent == Shape::Map && position == 0;
        column_type(
            column,
            if is_key {
                Repetition::REQUIRED
            } else {
                Repetition::OPTIONAL
            },
        )
        .map(Arc::new)
    });
    types.collect()
}

fn column_type(column: &Column, repetition: Repetition) -> Result<Type> {
    let fields = children(&column.children, column.shape)?;
    let repeated = |name, fields| {
        let group = Type::group_type_builder(name).with_repetition(Repetition::REPEATED);
        group
            .with_fields(fields)
            .build()
            .map(|group| vec![Arc::new(group)])
    };
    let (logical_type, fields) = match column.shape {
        Shape::Primitive(primitive) => return primitive_type(column, primitive, repetition),
        Shape::Struct => (None, fields),
        Shape::List => (Some(LogicalType::List), repeated("list", fields)?),
        Shape::Map => (Some(LogicalType::Map), repeated("key_value", fields)?),
    };
    Type::group_type_builder(&column.name)
        .with_id(Some(column.id))
        .with_repetition(repetition)
        .with_logical_type(logical_type)
        .with_fields(fields)
        .build()
}

fn primitive_type(column: &Column, primitive: Primitive, repetition: Repetition) -> Result<Type> {
    let plain = |physical_type| Type::primitive_type_builder(&column.name, physical_type);
    let annotated = |physical_type, logical_type| plain(physical_type).with_logical_type(Some(logical_type));
    let builder = match primitive {
        Primitive::Boolean => plain(PhysicalType::BOOLEAN),
        Primitive::Int => plain(PhysicalType::INT32),
        Primitive::Long => plain(PhysicalType::INT64),
        Primitive::Float => plain(PhysicalType::FLOAT),
        Primitive::Double => plain(PhysicalType::DOUBLE),
        Primitive::Binary => plain(PhysicalType::BYTE_ARRAY),
        Primitive::String | Primitive::Json => annotated(PhysicalType::BYTE_ARRAY, LogicalType::String),
        Primitive::Date => annotated(PhysicalType::INT32, LogicalType::Date),
        Primitive::Time => annotated(PhysicalType::INT64, LogicalType::time(false, TimeUnit::MICROS)),
        Primitive::Timestamp | Primitive::TimestampTz => {
            let is_utc = primitive == Primitive::TimestampTz;
            annotated(
                PhysicalType::INT64,
                LogicalType::timestamp(is_utc, TimeUnit::MICROS),
            )
        }
        Primitive::Decimal { precision, scale } => {
            let logical_type = LogicalType::decimal(scale.into(), precision.into());
            let builder = match precision {
                ..=9 => annotated(PhysicalType::INT32, logical_type),
                10..=18 => annotated(PhysicalType::INT64, logical_type),
                _ => {
                    // The fewest bytes that hold the digits and a sign.
                    let bits = 10_u128.pow(precision.into()).ilog2() + 2;
                    annotated(PhysicalType::FIXED_LEN_BYTE_ARRAY, logical_type)
                        .with_length(bits.div_ceil(8) as i32)
                }
            };
            builder.with_precision(precision.into()).with_scale(scale.into())
        }
    };
    builder
        .with_id(Some(column.id))
        .with_repetition(repetition)
        .build()
}
