# The values of both charts. Each site has its own store.
config:
  s3StoreProfiles:
    - s3ProfileName: s3-east
      s3Bucket: ramen
      s3CompatibleEndpoint: http://10.77.2.1:9000
      s3Region: us-east-1
      s3SecretRef: {name: s3}
    - s3ProfileName: s3-west
      s3Bucket: ramen
      s3CompatibleEndpoint: http://10.77.3.1:9000
      s3Region: us-east-1
      s3SecretRef: {name: s3}
