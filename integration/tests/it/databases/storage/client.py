"""A client of S3 that knows nothing but its variables, as an application's does; and whoever has the server.

client.py found          makes the account that makes others; prints its key
client.py strand LOGIN   makes one more key for an account
client.py show           prints the buckets, and the accounts with their keys
client.py keep           puts an object into $BUCKET_NAME and reads it; prints what comes of it
client.py read           prints the object that `keep` has put there
"""
import json
import os
import sys

import boto3
from botocore.exceptions import ClientError

EVERYTHING = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}],
}


def accounts():
    return boto3.client("iam", endpoint_url=os.environ["AWS_ENDPOINT_URL_S3"])


def found():
    accounts().create_user(UserName="admin")
    accounts().put_user_policy(
        UserName="admin", PolicyName="all", PolicyDocument=json.dumps(EVERYTHING)
    )
    strand("admin")


def strand(login):
    key = accounts().create_access_key(UserName=login)["AccessKey"]
    print(json.dumps([key["AccessKeyId"], key["SecretAccessKey"]]))


def keys(login):
    listed = accounts().list_access_keys(UserName=login)["AccessKeyMetadata"]
    return [key["AccessKeyId"] for key in listed]


def show():
    buckets = [bucket["Name"] for bucket in boto3.client("s3").list_buckets()["Buckets"]]
    names = [user["UserName"] for user in accounts().list_users()["Users"]]
    print(json.dumps({"buckets": buckets, "accounts": {name: keys(name) for name in names}}))


def keep():
    objects = boto3.client("s3")
    place = {"Bucket": os.environ["BUCKET_NAME"], "Key": "letters/ä.txt"}
    try:
        objects.put_object(**place, Body=b"kept")
        print(objects.get_object(**place)["Body"].read().decode())
    except ClientError as error:
        print(error.response["Error"]["Code"])


def read():
    stored = boto3.client("s3").get_object(Bucket=os.environ["BUCKET_NAME"], Key="letters/ä.txt")
    print(stored["Body"].read().decode())


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
